//! The clusters that a restored cluster descends from, by which their agents recognize it.
//!
//! The `restored` events name the same clusters, but events are pruned, and an agent may return after any time. So the chain is also a
//! hidden object, which every backup carries to the next restore.

use crate::archive::descendant::lineage_key;
use eventstore::{Change, Time, View};
use replica::membership::stored;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The oldest ancestors beyond this number are forgotten.
const MAX_ANCESTORS: usize = 64;

/// Empty for a cluster that was never restored from a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Lineage {
    /// Oldest first.
    pub ancestors: Vec<Uuid>,
    /// The log's clock at the restore, in Unix milliseconds.
    pub restored_ms: i64,
}

pub fn read(view: &View) -> Lineage {
    let record = view.get(&lineage_key());
    record
        .and_then(|record| stored::spec(record))
        .unwrap_or_default()
}

/// The record of a cluster that is restored at `now` from a backup that ends with `before`.
pub(super) fn record(before: &View, now: Time) -> Change {
    let mut ancestors = read(before).ancestors;
    ancestors.push(before.cluster);
    ancestors.drain(..ancestors.len().saturating_sub(MAX_ANCESTORS));
    let lineage = Lineage {
        ancestors,
        restored_ms: now.ms(),
    };
    stored::put(lineage_key(), "Lineage", &lineage)
}
