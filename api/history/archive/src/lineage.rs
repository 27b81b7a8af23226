//! The clusters that a restored cluster descends from, by which their agents recognize it.
//!
//! The `restored` events name the same clusters, but events are pruned, and an agent may return after any time. So the chain is also a
//! hidden object, which every backup carries to the next restore.

use std::collections::BTreeMap;

use eventstore::{Change, Key, Time, View};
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
    /// Made by `recover --drill`: it takes over nothing from its ancestors.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_drill: bool,
    /// None also for a cluster that was recovered before 0.4, which may be a copy that runs beside its source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub predecessor: Option<Predecessor>,
}

/// The cluster that a recovery from a backup or from a disk has replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Predecessor {
    pub cluster: Uuid,
    /// The cluster that has replaced it. A fork of that cluster has this record too.
    pub successor: Uuid,
    pub replaced_ms: i64,
    /// Its servers' `host:port` by name, as far as they are known.
    pub servers: BTreeMap<String, String>,
}

pub(super) fn key() -> Key {
    Key::new(eventstore::Hidden::Lineage.name(), "", "cluster")
}

impl Lineage {
    pub fn change(&self) -> Change {
        stored::put(key(), "Lineage", self)
    }
}

pub fn read(view: &View) -> Lineage {
    let record = view.get(&key());
    record
        .and_then(|record| stored::spec(record))
        .unwrap_or_default()
}

/// The record of a cluster that is restored at `now` from a backup that ends with `before`.
pub fn after(before: &View, now: Time) -> Lineage {
    let mut ancestors = read(before).ancestors;
    ancestors.push(before.cluster);
    ancestors.drain(..ancestors.len().saturating_sub(MAX_ANCESTORS));
    Lineage {
        ancestors,
        restored_ms: now.ms(),
        ..Lineage::default()
    }
}
