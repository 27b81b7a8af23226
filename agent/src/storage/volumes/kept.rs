//! The released volumes that are kept for a restore, whose space the node takes back before it evicts a pod.
//!
//! The agent only asks for their deletion, because a restore may be binding one again at that moment.

use std::cmp::Reverse;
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

    /// Asks for the deletion of as many volumes in `root` as make up `needed`, unless an earlier request is under way.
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
        let Ok(chosen) = tokio::task::spawn_blocking(move || {
            choose(kept, |id| DiskUsage::of(&root.join(id)), needed)
        })
        .await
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

/// At least one volume: each is the oldest of the namespace that then keeps the most, so that one team's volumes do not displace another's.
fn choose(
    mut kept: Vec<VolumeOrder>,
    measure: impl Fn(&str) -> DiskUsage,
    mut needed: DiskUsage,
) -> Vec<VolumeOrder> {
    kept.sort_by_key(|order| Reverse(order.kept_since_ms));
    let mut namespaces = BTreeMap::<_, Vec<_>>::new();
    for order in kept {
        namespaces
            .entry(order.namespace.clone())
            .or_default()
            .push((measure(&order.id), order));
    }
    let mut chosen = Vec::new();
    while chosen.is_empty() || needed != DiskUsage::default() {
        let size = |(used, _): &(DiskUsage, _)| {
            if needed.bytes > 0 {
                used.bytes
            } else {
                used.inodes
            }
        };
        let largest = namespaces
            .values_mut()
            .filter(|it| !it.is_empty())
            .max_by_key(|it| it.iter().map(size).sum::<u64>());
        let Some((used, order)) = largest.and_then(Vec::pop) else {
            break;
        };
        needed.bytes = needed.bytes.saturating_sub(used.bytes);
        needed.inodes = needed.inodes.saturating_sub(used.inodes);
        chosen.push(order);
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_namespace_loses_its_oldest_volumes_first() {
        // Oldest first: namespace, bytes, inodes.
        let volumes = [
            ("small", 30, 900),
            ("large", 50, 1),
            ("large", 40, 1),
            ("large", 20, 1),
        ];
        let orders = Vec::from_iter((0..).zip(volumes).map(|(at, (namespace, ..))| VolumeOrder {
            id: format!("{at}"),
            namespace: namespace.to_owned(),
            kept_since_ms: Some(at),
            ..VolumeOrder::default()
        }));
        let measure = |id: &str| {
            let (_, bytes, inodes) = volumes[id.parse::<usize>().unwrap()];
            DiskUsage { bytes, inodes }
        };
        for (bytes, inodes, expected) in [
            (1, 0, "1"),
            (90, 0, "12"),
            (91, 0, "120"),
            (999, 0, "1203"),
            (0, 5, "0"),
        ] {
            let chosen = choose(orders.clone(), measure, DiskUsage { bytes, inodes });
            assert_eq!(
                String::from_iter(chosen.into_iter().map(|it| it.id)),
                expected,
                "{bytes} bytes, {inodes} inodes"
            );
        }
    }
}
