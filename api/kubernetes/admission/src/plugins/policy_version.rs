//! Rewrites a hidden key of the namespace whenever a ResourceQuota or a LimitRange is created or its spec changes.
//!
//! A write that they govern expects that key unchanged. So a server that has not yet applied a new quota cannot admit past it.

use super::limit_ranger::LIMIT_RANGES;
use crate::{Attributes, Effects, Overlay, Plugin, Verb};
use eventstore::{Change, Key, Mutation};
use kinds::kind::Checked;
use serde_json::Value;
use types::quota::QUOTAS;

pub(super) struct PolicyVersion;

pub fn key(namespace: &str) -> Key {
    Key::new(eventstore::Hidden::Policies.name(), "", namespace)
}

impl Plugin for PolicyVersion {
    fn handles(&self, request: &Attributes) -> bool {
        match request.verb {
            Verb::Create | Verb::Update => matches!(&*request.key.resource, QUOTAS | LIMIT_RANGES),
            Verb::Delete => request.key.resource == "namespaces",
        }
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        cluster: &Overlay,
        effects: &mut Effects,
    ) -> Checked<()> {
        if request.verb != Verb::Delete {
            if request.old.is_none_or(|old| old["spec"] != object["spec"]) {
                effects.touch(key(&request.key.namespace));
            }
            return Ok(());
        }
        // Nothing is created in a terminating namespace, so the key is no longer needed.
        let key = key(&request.key.name);
        if cluster.get(&key).is_some() {
            effects.expectations.push(cluster.unchanged(&key));
            let what = Mutation::Remove;
            effects.changes.push(Change { key, what });
        }
        Ok(())
    }
}
