//! The released volumes that are kept for a restore, whose space the node takes back before it evicts a pod.
//!
//! The agent only asks for their deletion, because a restore may be binding one again at that moment.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;
use types::local_volume::is_id;

use super::DiskUsage;
use crate::proto::{VolumeAction, VolumeOrder, VolumeReport};
use crate::session::outbox::Outbox;

/// How long evictions wait for a server's order, and then for the deletion.
const ORDER_TIMEOUT: Duration = Duration::from_secs(10);
const DELETION_TIMEOUT: Duration = Duration::from_secs(120);
/// Some file systems free a file's blocks a moment after its deletion.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct KeptVolumes(Arc<Mutex<Inner>>);

/// Both maps are by volume id.
#[derive(Debug, Default)]
struct Inner {
    kept: BTreeMap<String, VolumeOrder>,
    /// The volumes whose deletion was asked for, and until when to wait for each.
    awaited: BTreeMap<String, Instant>,
}

impl KeptVolumes {
    /// For a new session, which repeats the orders.
    pub fn clear(&self) {
        self.lock().kept.clear();
    }

    pub(super) fn ordered(&self, order: &VolumeOrder) {
        if order.kept_since_ms.is_some() && is_id(&order.id) {
            self.lock().kept.insert(order.id.clone(), order.clone());
        } else {
            self.lock().kept.remove(&order.id);
            self.await_deletion(order, DELETION_TIMEOUT);
        }
    }

    pub(super) fn attempted(&self, order: &VolumeOrder) {
        self.await_deletion(order, SETTLE_TIME);
    }

    fn await_deletion(&self, order: &VolumeOrder, wait: Duration) {
        if order.action() == VolumeAction::Delete
            && let Some(until) = self.lock().awaited.get_mut(&order.id)
        {
            *until = Instant::now() + wait;
        }
    }

    /// Asks for the deletion of as many of the oldest volumes in `root` as make up `needed`, unless an earlier request is under way.
    /// Returns whether space is about to be freed: not if no volume is kept, or if no server has answered.
    pub async fn free(&self, root: &Path, needed: DiskUsage, outbox: &Outbox) -> bool {
        let kept = {
            let mut inner = self.lock();
            if inner.awaited.values().any(|until| *until > Instant::now()) {
                return true;
            }
            let asked = std::mem::take(&mut inner.awaited);
            if inner.kept.is_empty() || asked.keys().any(|id| inner.kept.contains_key(id)) {
                return false;
            }
            Vec::from_iter(inner.kept.values().cloned())
        };
        let root = root.to_owned();
        let Ok(chosen) = tokio::task::spawn_blocking(move || oldest(kept, &root, needed)).await
        else {
            return false;
        };
        for order in chosen {
            tracing::warn!(
                volume = order.id,
                "low disk space; asking for the deletion of a released volume"
            );
            let until = Instant::now() + ORDER_TIMEOUT;
            self.lock().awaited.insert(order.id.clone(), until);
            outbox.volume_report(VolumeReport {
                order: Some(order),
                exists: true,
                needs_space: true,
                error: String::new(),
            });
        }
        true
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// At least one volume. Blocks on the disk.
fn oldest(mut kept: Vec<VolumeOrder>, root: &Path, mut needed: DiskUsage) -> Vec<VolumeOrder> {
    kept.sort_by_key(|order| order.kept_since_ms);
    let last = kept.iter().position(|order| {
        let used = DiskUsage::of(&root.join(&order.id));
        needed.bytes = needed.bytes.saturating_sub(used.bytes);
        needed.inodes = needed.inodes.saturating_sub(used.inodes);
        needed == DiskUsage::default()
    });
    kept.truncate(last.map_or(usize::MAX, |last| last + 1));
    kept
}
