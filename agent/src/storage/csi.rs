//! The node's side of CSI: registered drivers (`drivers`), staging and publishing (`mount`), expansion (`expand`) and their undoing (`unmount`).
//!
//! Every step is recorded before it is taken (`records`), so that an agent that restarts can undo it. Calls for one volume never overlap.

mod drivers;
mod expand;
mod mount;
mod records;
mod refresh;
mod requests;
mod server;
mod stats;
pub mod testing;
#[cfg(test)]
mod tests;
mod unmount;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::sync::Notify;
use types::pod::Pod;

use crate::WallClock;
use crate::session::dial::Dialer;
use crate::session::objects::Objects;
use crate::storage::volumes::PodDirs;

#[derive(Default)]
pub struct Csi {
    /// The kubelet's root directory. Volumes are mounted below it, where drivers expect them.
    root: PathBuf,
    node_name: String,
    server: server::Server,
    drivers: drivers::Drivers,
    records: records::Records,
}

/// The pod that an operation is for.
pub struct PodContext<'a> {
    pub pod: &'a Pod,
    pub dirs: &'a PodDirs,
    pub objects: &'a Objects,
    /// Records an Event of the pod: its type, reason and message.
    pub event: &'a (dyn Fn(&str, &str, String) + Sync),
}

impl Csi {
    /// `changed` is notified when `volumes_in_use` may have changed.
    pub fn open(
        root: &Path,
        state_file: &Path,
        node_name: &str,
        changed: Arc<Notify>,
    ) -> io::Result<Self> {
        Ok(Csi {
            root: root.to_owned(),
            node_name: node_name.to_owned(),
            server: server::Server::default(),
            drivers: drivers::Drivers::default(),
            records: records::Records::open(state_file, changed)?,
        })
    }

    /// Only the first call has an effect.
    pub fn connect(&self, dialer: Arc<dyn Dialer>, clock: WallClock) {
        self.server.connect(dialer, clock);
    }

    /// For the Node's status. A volume is listed from before it is attached until it is unstaged.
    pub fn volumes_in_use(&self) -> BTreeSet<String> {
        let records = self.records.matching(|record| record.is_attached);
        records.iter().map(|record| record.volume_name()).collect()
    }

    /// The uids of the pods that have volumes.
    pub fn pods(&self) -> BTreeSet<String> {
        let records = self.records.matching(|_| true).into_iter();
        records.map(|record| record.pod_uid).collect()
    }

    pub fn has_pod(&self, uid: &str) -> bool {
        !self.records.of_pod(uid).is_empty()
    }

    /// The directories below which drivers mount.
    pub fn mount_dirs(&self) -> [PathBuf; 2] {
        [self.root.join("pods"), self.root.join(requests::PLUGIN_DIR)]
    }
}
