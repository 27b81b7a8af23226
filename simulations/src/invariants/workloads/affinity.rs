//! Required affinity holds at each bind: to a node by name, and to and against other pods of the namespace.

use super::{Change, NODES, Objects, PODS, Violation, has_ended, selects};
use eventstore::Key;
use serde_json::Value;
use types::json::{items, text};

const NAME: &str = "required affinity holds";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

#[derive(Default)]
pub(super) struct Affinity {
    /// Pods removed after the revision that the last round read, each with the revision of its removal. That round may still rely on them.
    removed: Vec<(u64, Value)>,
}

impl Affinity {
    pub(super) fn begin_round(&mut self, world: u64) {
        self.removed.retain(|(revision, _)| *revision > world);
    }

    pub(super) fn check(&mut self, objects: &Objects, change: &Change) -> Result<(), Violation> {
        let pod = match (change.before, change.after) {
            (Some(before), None) => {
                self.removed.push((change.revision, before.clone()));
                return Ok(());
            }
            (Some(before), Some(after)) if node(before) != node(after) => after,
            _ => return Ok(()),
        };
        let node_terms =
            items(&pod["spec"]["affinity"]["nodeAffinity"][REQUIRED]["nodeSelectorTerms"]);
        let names = node_terms
            .iter()
            .flat_map(|term| items(&term["matchFields"]));
        let names = Vec::from_iter(names.flat_map(|field| items(&field["values"])));
        if !names.is_empty() && !names.contains(&&pod["spec"]["nodeName"]) {
            return change.violates(NAME, &format!("is bound to none of {names:?}"));
        }
        let others = objects.list(PODS, &change.key.namespace);
        let others = Vec::from_iter(others.filter(|other| !std::ptr::eq(*other, pod)));
        for other in others.iter().filter(|other| !has_ended(other)) {
            let repels = |a: &Value, b: &Value| {
                terms(a, "podAntiAffinity").any(|term| meets(objects, term, a, b))
            };
            if repels(pod, other) || repels(other, pod) {
                let detail = format!("is bound beside {}", other["metadata"]["name"]);
                return change.violates(NAME, &detail);
            }
        }
        for term in terms(pod, "podAffinity") {
            let removed = self.removed.iter().map(|(_, pod)| pod);
            let mut candidates = others.iter().copied().chain(removed);
            if !candidates.any(|other| meets(objects, term, pod, other)) {
                return change.violates(NAME, &format!("is bound where no pod matches {term}"));
            }
        }
        Ok(())
    }
}

fn node(pod: &Value) -> &str {
    text(&pod["spec"]["nodeName"])
}

fn terms<'a>(pod: &'a Value, kind: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    items(&pod["spec"]["affinity"][kind][REQUIRED]).iter()
}

/// Whether the term selects `other`, and both pods are in one topology domain.
fn meets(objects: &Objects, term: &Value, pod: &Value, other: &Value) -> bool {
    let domain = |pod: &Value| {
        let node = objects.0.get(&Key::new(NODES, "", node(pod)))?;
        node["metadata"]["labels"][text(&term["topologyKey"])].as_str()
    };
    selects(&term["labelSelector"], other) && domain(pod).is_some() && domain(pod) == domain(other)
}
