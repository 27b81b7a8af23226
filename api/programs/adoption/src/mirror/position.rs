//! Where each watch resumes. The file is written now and then, and the events after it name their versions, so no change is recorded twice.
//! If it is lost, everything is listed again.

use crate::source::Resource;
use apiserver::registry::mirror::scope;
use eventstore::{Actor, Intent, Time};
use replica::Replica;
use seams::Order;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;
use uuid::Uuid;

const FILE: &str = "mirror-position.json";
const BATCH_BYTES: usize = 1 << 20;

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Position {
    cluster: Uuid,
    /// The mirror's revision that `versions` are as of.
    revision: u64,
    /// When the source was last known to be followed.
    pub alive: Option<Time>,
    /// By part of the source.
    pub versions: BTreeMap<String, (Resource, String)>,
    #[serde(default)]
    pub audit: super::authors::Cursors,
}

impl Position {
    pub fn load(directory: &Path, replica: &Replica) -> Self {
        Self::read(directory, replica).unwrap_or_default()
    }

    fn read(directory: &Path, replica: &Replica) -> Option<Self> {
        let (mut position, view): (Self, _) = (
            serde_json::from_slice(&std::fs::read(directory.join(FILE)).ok()?).ok()?,
            replica.view(),
        );
        if position.cluster != view.cluster || position.revision > view.revision {
            return None;
        }
        while position.revision < view.revision {
            let batch = replica
                .store()
                .scan_events(
                    None,
                    position.revision + 1..=view.revision,
                    Order::Ascending,
                    BATCH_BYTES,
                )
                .ok()?;
            position.revision = batch.events.last()?.envelope.last;
            for event in batch.events.iter().map(|it| &it.envelope) {
                let (Actor::Mirrored(author), [change]) = (&event.actor, event.happened.changes())
                else {
                    continue;
                };
                let key = &change.key;
                for part in [
                    key.resource.to_string(),
                    format!("{}@{}", key.resource, scope::namespace_of(key)),
                ] {
                    if matches!(event.intent, Intent::Listed { .. }) {
                        position.versions.remove(&part);
                    } else if let Some((_, version)) = position.versions.get_mut(&part) {
                        *version = author.source_version.to_string();
                    }
                }
            }
        }
        Some(position)
    }

    /// Every change up to `versions` must have been applied.
    pub fn save(&mut self, directory: &Path, replica: &Replica) {
        let view = replica.view();
        (self.cluster, self.revision) = (view.cluster, view.revision);
        if let Err(error) = seams::blocking(|| {
            atomic_file::write(
                &directory.join(FILE),
                protocol::to_json(self).as_bytes(),
                0o600,
            )
        }) {
            tracing::warn!(%error, "failed to write {FILE}");
        }
    }

    pub fn of(&self, resource: &Resource) -> Option<String> {
        self.versions
            .get(&resource.part())
            .filter(|(known, _)| known == resource)
            .map(|(_, version)| version.clone())
    }
}
