//! Lets the Nodes that a restore dropped register again while an admission webhook is unreachable, because its pod needs a Node.
//!
//! The webhook is still called, and its denials and patches apply. Only a failed call is ignored, as under `failurePolicy: Ignore`.

use admission::dynamic::Operation;
use eventstore::{Actor, Change, Key, Text, Time, View};
use replica::membership::stored;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// How long after the restore a Node may return.
const RETURN_MS: i64 = 24 * 60 * 60_000;
/// How long a Node that has returned has to get its pod CIDR and become ready.
const SETUP_MS: i64 = 10 * 60_000;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct FormerNodes {
    names: BTreeSet<Text>,
    until_ms: i64,
}

fn key() -> Key {
    Key::new(eventstore::Hidden::FormerNodes.name(), "", "cluster")
}

/// The Nodes that may still return at `now`.
pub fn names(view: &View, now: Time) -> BTreeSet<Text> {
    let record = view.get(&key());
    let calendar = &view.settings.calendar;
    let stepped_ms = record.map_or(0, |record| calendar.stepped_since_ms(record.revision()));
    let record = record.and_then(|record| stored::spec::<FormerNodes>(record));
    let record = record.filter(|record| now.ms() < record.until_ms + stepped_ms);
    record.map_or_default(|record| record.names)
}

/// The record of a restore that drops these Nodes at `now`.
pub fn record(names: BTreeSet<Text>, now: Time) -> Change {
    let until_ms = now.ms() + RETURN_MS;
    stored::put(key(), "FormerNodes", &FormerNodes { names, until_ms })
}

/// Whether this write is part of a former Node's registration: by the node itself, or by a built-in controller.
pub fn is_registration(
    view: &View,
    key: &Key,
    operation: Operation,
    actor: &Actor,
    now: Time,
) -> bool {
    let is_own = match actor {
        Actor::Agent { node, .. } => *node == key.name,
        Actor::User { user, groups, .. } => {
            user.strip_prefix("system:node:") == Some(key.name.as_str())
                && groups.iter().any(|group| group == "system:nodes")
        }
        Actor::Reconciler { .. } => true,
        Actor::Server { .. } | Actor::Mirrored(_) => false,
    };
    is_own
        && key.resource == "nodes"
        && matches!(operation, Operation::Create | Operation::Update)
        && view.get(key).is_none_or(|node| {
            now < view
                .settings
                .calendar
                .rebase(node.stamps.created, &node.stamps, now)
                .plus_ms(SETUP_MS)
        })
        && names(view, now).contains(&key.name)
}
