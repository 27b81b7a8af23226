//! The links from an eviction to its node's taint, and from the taint to the lost session.
//!
//! The recorded causes do not suffice: a new leader wakes every pod anew, and one node's loss wakes the others.

use eventstore::{Actor, Event, EventKind, Intent, Key, Object};
use eventstore_disk::{ReadError, Store};
use reconcilers::resource::NODES;
use seams::Order;
use serde_json::Value;

const UNREACHABLE: &str = "node.kubernetes.io/unreachable";
/// A node's versions are searched for a taint in at most this many batches.
const MAX_VERSION_BATCHES: usize = 64;
const BATCH_VERSIONS: usize = 16;
/// The events before a taint are searched for the lost session up to this size: about 20,000 events.
const MAX_SCAN_BYTES: usize = 4 << 20;
const BATCH_BYTES: usize = 32 << 10;

/// The revision that led to an eviction or a taint at `revision`. None for other events, or if it is not found.
pub(super) fn previous(
    store: &Store,
    event: &Event,
    revision: u64,
) -> Result<Option<u64>, ReadError> {
    let mut changes = event.objects.iter();
    let Some(change) = changes.find(|change| change.revision == revision) else {
        return Ok(None);
    };
    let (before, first) = (change.before.as_deref(), event.envelope.first);
    let unreachable = |node| count_taints(node, "key", UNREACHABLE);
    match event.envelope.intent {
        // A preemption follows from the preemptor, which is the event's cause.
        Intent::Evict { .. } if !is_scheduler(&event.envelope.actor) => {
            let pod = before.map_or(Value::Null, Object::to_value);
            let node = Key::new(
                NODES,
                "",
                pod["spec"]["nodeName"].as_str().unwrap_or_default(),
            );
            last_taint(store, &node, first, "effect", "NoExecute")
        }
        Intent::Taint { .. } if unreachable(change.after.as_deref()) > unreachable(before) => {
            match unreachable(before) {
                0 => lost_session(store, &change.key.name, first),
                // During an outage, NoSchedule comes first and NoExecute later.
                _ => last_taint(store, &change.key, first, "key", UNREACHABLE),
            }
        }
        _ => Ok(None),
    }
}

fn is_scheduler(actor: &Actor) -> bool {
    matches!(actor, Actor::Reconciler { name, .. } if name == reconcilers::scheduler::NAME)
}

fn count_taints(node: Option<&Object>, field: &str, value: &str) -> usize {
    let node = node.map_or(Value::Null, Object::to_value);
    let taints = node["spec"]["taints"].as_array().into_iter().flatten();
    taints.filter(|taint| taint[field] == value).count()
}

/// The node's last change before a revision that added a taint with this value in a field.
fn last_taint(
    store: &Store,
    node: &Key,
    mut before: u64,
    field: &str,
    value: &str,
) -> Result<Option<u64>, ReadError> {
    for _ in 0..MAX_VERSION_BATCHES {
        let versions = store.history(node, Some(before), BATCH_VERSIONS)?;
        for version in &versions {
            let had = count_taints(version.before.as_deref(), field, value);
            if count_taints(version.after.as_deref(), field, value) > had {
                return Ok(Some(version.revision));
            }
            before = version.revision;
        }
        if versions.len() < BATCH_VERSIONS {
            break;
        }
    }
    Ok(None)
}

/// The loss of the node's session, if it was lost at a revision.
pub(super) fn lost_session(store: &Store, name: &str, at: u64) -> Result<Option<u64>, ReadError> {
    let (from, mut to, mut bytes) = (store.horizon().max(1), at - 1, 0);
    while bytes < MAX_SCAN_BYTES {
        let batch = store.scan_events(None, from..=to, Order::Descending, BATCH_BYTES)?;
        if batch.events.is_empty() {
            break;
        }
        bytes += batch.bytes;
        for event in batch.events.iter().map(|event| &event.envelope) {
            match &event.happened {
                EventKind::SessionLost { node, .. } if node == name => return Ok(Some(event.last)),
                EventKind::SessionOpened { node, .. } if node == name => return Ok(None),
                _ => to = event.first - 1,
            }
        }
    }
    Ok(None)
}
