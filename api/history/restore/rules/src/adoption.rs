//! Finds the orphans that a restored workload will adopt.

use std::collections::BTreeMap;

use eventstore::{Key, Text};
use kinds::restore::Dependents;
use past::owners::controller;
use past::{Read, retained};
use serde_json::{Value, json};
use types::json::text;
use types::selector::LabelSelector;

use crate::inputs::Inputs;
use crate::scope::list;

/// The selectors of the past workloads in scope, by the resource and namespace of the objects that they adopt.
#[derive(Default)]
pub struct Adoption(BTreeMap<(Text, Text), Vec<LabelSelector>>);

impl Adoption {
    /// Whether the object is such an orphan.
    pub fn awaits(&mut self, inputs: &Inputs, key: &Key, object: &Value) -> Read<bool> {
        if controller(object).is_some() {
            return Ok(false);
        }

        let place = (key.resource.clone(), key.namespace.clone());
        if !self.0.contains_key(&place) {
            self.0.insert(place.clone(), selectors(inputs, key)?);
        }
        let labels = &object["metadata"]["labels"];
        Ok(self.0[&place].iter().any(|it| it.matches(labels)))
    }
}

fn selectors(inputs: &Inputs, orphan: &Key) -> Read<Vec<LabelSelector>> {
    let mut selectors = Vec::new();
    for kind in inputs.catalog.stored() {
        if kind.strategy.restore().dependents(&orphan.resource) == Dependents::Restored {
            continue;
        }

        // A workload whose history was pruned is not restored.
        let workloads = list(inputs.past, &kind.resource(), Some(&orphan.namespace));
        let mut workloads = retained(workloads)?.unwrap_or_default();
        workloads.retain(|it| !it.is_terminating() && inputs.scope.covers(&it.key));
        selectors.extend(
            workloads
                .iter()
                .filter_map(|it| selector_of(&it.to_value())),
        );
    }
    Ok(selectors)
}

/// A workload's selector. None if it selects nothing, or only pods that carry the workload's uid.
pub fn selector_of(workload: &Value) -> Option<LabelSelector> {
    let selector = workload["spec"].get("selector")?;
    let selector = match text(&workload["kind"]) {
        "Job" if workload["spec"]["manualSelector"] != true => return None,
        "ReplicationController" => json!({"matchLabels": selector}),
        _ => selector.clone(),
    };
    LabelSelector::from_object(Some(&selector))
        .ok()
        .filter(|selector| !selector.is_empty())
}
