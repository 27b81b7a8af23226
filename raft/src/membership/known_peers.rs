//! Detects a peer that has lost its disk.
//!
//! A server with an empty disk has forgotten its votes and entries, so under its old id it could elect a leader that lacks committed
//! entries. Each server durably records the first disk id that it sees for a node id, and leaders pass their records on. A known node id
//! with another disk id is refused.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, PoisonError};

use super::identity::{Identity, RECOVERED_SEPARATOR, base_id, has_base_id};
use super::refusals::{ANOTHER_CLUSTER, disk_mismatch_message};
use crate::log_store::LogStore;
use crate::types::NodeId;

/// The most servers recorded: far more than a cluster has in its lifetime.
const KNOWN_MAX: usize = 10_000;

/// The disk id with which each server was first seen.
pub(crate) struct KnownPeers {
    me: Identity,
    log: LogStore,
    known: Mutex<BTreeMap<NodeId, u64>>,
}

impl KnownPeers {
    pub(crate) fn new(me: Identity, log: LogStore) -> io::Result<Self> {
        let known = Mutex::new(log.known_disks()?);
        let all = Self { me, log, known };
        all.record(all.me.id, all.me.disk);
        Ok(all)
    }

    pub(crate) fn me(&self) -> &Identity {
        &self.me
    }

    /// Checks a peer's cluster id and disk id. A new disk id is durable before any vote or entry that is accepted afterwards.
    pub(crate) fn check(&self, other: &Identity) -> Result<(), String> {
        if other.cluster != self.me.cluster {
            let recovered = self.me.cluster.contains(RECOVERED_SEPARATOR);
            let advice = if recovered && has_base_id(&self.me.cluster, base_id(&other.cluster)) {
                ": it was recovered from one server's disk, so its former members cannot rejoin; join each again with an empty \
                 directory and a token from 'reckon token create server'. If the recovery was a mistake, stop the recovered server and restart the former \
                 members with --ignore-other-cluster"
            } else {
                ""
            };
            return Err(format!(
                "{ANOTHER_CLUSTER}{}, not {}{advice}",
                self.me.cluster, other.cluster
            ));
        }
        if self.record(other.id, other.disk) == other.disk {
            Ok(())
        } else {
            Err(disk_mismatch_message(other.id))
        }
    }

    /// Whether a server of this cluster has been seen under this id with another disk.
    pub(crate) fn knows_other_disk(&self, other: &Identity) -> bool {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        other.cluster == self.me.cluster && known.get(&other.id).is_some_and(|it| *it != other.disk)
    }

    /// The highest server id ever seen, or 0.
    pub(crate) fn last_known(&self) -> NodeId {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.keys().last().copied().unwrap_or(0)
    }

    pub(crate) fn is_removed(&self, id: NodeId) -> bool {
        self.log.is_removed(id)
    }

    pub(crate) fn knows(&self, id: NodeId) -> bool {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.contains_key(&id)
    }

    /// All known pairs of server id and disk id, for sending to followers.
    pub(crate) fn known(&self) -> Vec<(NodeId, u64)> {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.iter().map(|(id, disk)| (*id, *disk)).collect()
    }

    /// Records the leader's known disks. Fails if the leader knows this server by another disk id.
    pub(crate) fn record_all(&self, known: &[(NodeId, u64)]) -> Result<(), String> {
        if known
            .iter()
            .any(|(id, disk)| *id == self.me.id && *disk != self.me.disk)
        {
            return Err(disk_mismatch_message(self.me.id));
        }
        for (id, disk) in known {
            self.record(*id, *disk);
        }
        Ok(())
    }

    /// Returns the disk id known for `id`, recording `disk` if there is none.
    fn record(&self, id: NodeId, disk: u64) -> u64 {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(first) = known.get(&id) {
            return *first;
        }
        if known.len() < KNOWN_MAX {
            known.insert(id, disk);
            self.log.record_disk(id, disk);
        }
        disk
    }
}
