//! A running server: a replica with its background loops.

use crate::peers;
use crate::witnessed::ProcessId;
use replica::{Replica, ReplicaConfig, StartError, maintenance, majority, scrub};
use seams::Seams;
use std::sync::Arc;
use tokio::task::AbortHandle;

/// What a client needs to call a process.
#[derive(Clone)]
pub struct Endpoint {
    pub id: ProcessId,
    pub replica: Arc<Replica>,
}

pub struct Process {
    pub endpoint: Endpoint,
    loops: Vec<AbortHandle>,
}

impl Process {
    pub async fn start(
        id: ProcessId,
        config: ReplicaConfig,
        seams: Seams,
    ) -> Result<Self, StartError> {
        let replica = Arc::new(Replica::start(config, seams).await?);
        let settings = maintenance::Settings {
            manual_upgrade: false,
            scrub_rate: scrub::DEFAULT_RATE,
            packs_history: true,
        };
        let mut loops = maintenance::spawn(&replica, settings);
        let majority = majority::run(Replica::clone(&replica));
        loops.push(tasks::spawn("majority", majority));
        peers::listen(&replica);
        Ok(Self {
            endpoint: Endpoint { id, replica },
            loops,
        })
    }

    /// Drops its tasks where they stand, as a crash does.
    pub fn kill(self) {
        self.loops.iter().for_each(AbortHandle::abort);
        self.endpoint.replica.node().kill();
    }
}
