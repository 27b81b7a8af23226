//! No pod is bound twice: it keeps its node until it is deleted.

use super::{HistoryInvariant, Violation};
use eventstore::Event;
use serde_json::Value;
use std::collections::BTreeMap;
use uuid::Uuid;

#[derive(Default)]
pub struct BoundOnce {
    /// The node of each bound pod, by the pod's uid.
    bound: BTreeMap<Uuid, String>,
}

impl HistoryInvariant for BoundOnce {
    fn event(&mut self, event: &Event) -> Result<(), Violation> {
        for folded in event
            .objects
            .iter()
            .filter(|folded| &*folded.key.resource == "pods")
        {
            let Some(pod) = &folded.after else { continue };
            let value = pod.to_value();
            let node = value["spec"]
                .get("nodeName")
                .and_then(Value::as_str)
                .unwrap_or_default();
            let before = self.bound.get(&pod.uid());
            if before.is_some_and(|before| before != node) {
                let detail = format!(
                    "revision {}: {} was bound to {before:?} and is now bound to {node:?}",
                    folded.revision, folded.key
                );
                return Err(Violation::new("bound once", detail));
            }
            if !node.is_empty() {
                self.bound.insert(pod.uid(), node.to_owned());
            }
        }
        Ok(())
    }
}
