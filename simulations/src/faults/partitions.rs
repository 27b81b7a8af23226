//! Partitions of one server from the others, in both directions or in one.

use super::Faults;
use crate::cluster::SimCluster;
use crate::fakes::SimNet;
use std::time::Duration;
use tokio::time::Instant;

const DURATION_MS: (u64, u64) = (1_000, 20_000);

/// What a partition blocks, as its one server sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocked {
    Everything,
    /// Every message to the server, including the responses to its own calls.
    Incoming,
    Outgoing,
    /// New calls to the server, as with a firewall that tracks connections. Its own calls get their responses.
    IncomingCalls,
    OutgoingCalls,
}

impl Blocked {
    const ONE_WAY: [Self; 4] = [
        Self::Incoming,
        Self::Outgoing,
        Self::IncomingCalls,
        Self::OutgoingCalls,
    ];

    pub(super) fn apply(self, net: &SimNet, server: &str, others: &[String]) {
        let server = &[server.to_owned()];
        match self {
            Self::Everything => net.cut(server, others),
            Self::Incoming => net.cut_one_way(others, server),
            Self::Outgoing => net.cut_one_way(server, others),
            Self::IncomingCalls => net.block_calls(others, server),
            Self::OutgoingCalls => net.block_calls(server, others),
        }
    }
}

/// The names of all members but one.
pub(super) fn others(cluster: &SimCluster, server: &str) -> Vec<String> {
    let mut names = cluster.names();
    names.retain(|name| name != server);
    names
}

impl Faults {
    pub(super) fn partition(&mut self, cluster: &SimCluster, index: usize) {
        let server = &cluster.servers[index].name;
        let mut others = others(cluster, server);
        // Half of the time, the server is also partitioned from the agents.
        if self.rng.happens(500_000) {
            others.extend((1..=self.nodes).map(crate::agents::name));
        }
        let mut blocked = Blocked::Everything;
        if self.profile_rng.happens(self.profile.one_way_ppm) {
            blocked = self.profile_rng.one_of(&Blocked::ONE_WAY);
            self.counts.one_way_partitions += 1;
        }
        // A leader may go on leading over the calls that are not blocked.
        let deposes = !matches!(blocked, Blocked::IncomingCalls | Blocked::OutgoingCalls);
        if deposes && cluster.leader() == Some(index) && cluster.members().count() > 1 {
            self.counts.leader_losses += 1;
        }
        tracing::info!(server, ?others, ?blocked, "partition");
        blocked.apply(&cluster.net, server, &others);
        self.counts.partitions += 1;
        self.heal_later();
    }

    /// Schedules the end of all partitions.
    pub(super) fn heal_later(&mut self) {
        let after = Duration::from_millis(self.rng.between(DURATION_MS.0, DURATION_MS.1));
        self.heal_at = Some(Instant::now() + after);
    }
}
