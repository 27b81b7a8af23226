//! The workloads and nodes that a caller sees at any of some moments, in the order of their keys. It reads no object that they do not see.

use std::collections::{BTreeMap, BTreeSet};

use apiserver::registry::read_at::Moment;
use audit::viewer::Viewer;
use diagnosis::resources::{JOBS, NODES, REPLICA_SETS, WORKLOADS};
use eventstore::Key;
use types::error::StatusError;
use types::json::items;

const BATCH_KEYS: usize = 256;

pub(super) struct Listing<'a> {
    viewer: &'a Viewer,
    /// The preferred one first.
    moments: Vec<&'a Moment>,
    namespace: &'a str,
    /// Those that are not finished.
    resources: BTreeSet<&'static str>,
    after: Option<Key>,
    /// Each key with the moments that have it.
    batch: BTreeMap<Key, Vec<&'a Moment>>,
}

impl<'a> Listing<'a> {
    pub fn new(
        viewer: &'a Viewer,
        moments: Vec<&'a Moment>,
        namespace: &'a str,
        after: Option<Key>,
    ) -> Self {
        let resources = WORKLOADS
            .into_iter()
            .chain([NODES])
            .filter(|it| after.as_ref().is_none_or(|key| *key.resource <= **it))
            .collect();
        Self {
            viewer,
            moments,
            namespace,
            resources,
            after,
            batch: BTreeMap::new(),
        }
    }

    pub fn next(&mut self) -> Result<Option<(Key, &'a Moment)>, StatusError> {
        while let Some(resource) = self.resources.first() {
            let Some((key, moments)) = self.batch.pop_first() else {
                self.fill(resource)?;
                continue;
            };
            for moment in moments {
                if self.viewer.sees_at(&key, moment.revision()) && !is_part(moment, &key)? {
                    return Ok(Some((key, moment)));
                }
            }
        }
        Ok(None)
    }

    fn fill(&mut self, resource: &str) -> Result<(), StatusError> {
        let namespace = Some(self.namespace).filter(|name| !name.is_empty() && resource != NODES);
        let after = self
            .after
            .take()
            .filter(|key| key.resource == resource)
            .map(|key| (key.namespace, key.name));
        for moment in &self.moments {
            for key in moment.keys(resource, namespace, after.as_ref(), BATCH_KEYS)? {
                self.batch.entry(key).or_default().push(moment);
            }
        }
        // Beyond this, a moment may have keys that were not read.
        while self.batch.len() > BATCH_KEYS {
            self.batch.pop_last();
        }
        self.after = self.batch.keys().last().cloned();
        if self.after.is_none() {
            self.resources.pop_first();
        }
        Ok(())
    }
}

/// A Deployment's ReplicaSets and a CronJob's Jobs have no bands of their own.
fn is_part(moment: &Moment, key: &Key) -> Result<bool, StatusError> {
    if ![REPLICA_SETS, JOBS].contains(&&*key.resource) {
        return Ok(false);
    }
    let object = moment.get(key)?.map_or_default(|it| it.to_value());
    Ok(items(&object["metadata"]["ownerReferences"])
        .iter()
        .any(|owner| owner["kind"] == "Deployment" || owner["kind"] == "CronJob"))
}
