//! Priority: a new pod's priority and preemption policy follow from its PriorityClass, or from the cluster's default class.
//! There is at most one default class, and the system's classes cannot be deleted.

use crate::{Attributes, Effects, Origin, Overlay, Plugin, Verb};
use eventstore::Key;
use kinds::kind::Checked;
use kinds::resources::scheduling::priorityclass::{DEFAULT_POLICY, RESOURCE, SystemClass, value};
use serde_json::{Value, json};
use types::json::text;

pub(super) struct Priority;

impl Plugin for Priority {
    fn handles(&self, request: &Attributes) -> bool {
        request.creates("pods") || &*request.key.resource == RESOURCE
    }

    fn mutate(&self, request: &Attributes, object: &mut Value, cluster: &Overlay) -> Checked<()> {
        let Some(spec) = object.get_mut("spec").filter(|spec| spec.is_object()) else {
            return Ok(());
        };
        let class = match text(&spec["priorityClassName"]) {
            "" => default_classes(cluster)
                .min_by_key(value)
                .unwrap_or_default(),
            name => class_named(name, cluster).ok_or_else(|| {
                request
                    .forbidden(&format!("no PriorityClass with name {name} was found"))
                    .by("scheduling.k8s.io/priorityclasses", "", name)
            })?,
        };
        let refuse = |what: String, computed: String| {
            Err(request.forbidden(&format!(
                "the {what} must not be provided in pod spec; priority admission controller computed {computed} from the given PriorityClass name"
            )))
        };
        let (priority, policy) = (
            value(&class),
            class["preemptionPolicy"].as_str().unwrap_or(DEFAULT_POLICY),
        );
        if let Some(given) = spec["priority"].as_i64().filter(|given| *given != priority) {
            return refuse(
                format!("integer value of priority ({given})"),
                priority.to_string(),
            );
        }
        if let Some(given) = spec["preemptionPolicy"]
            .as_str()
            .filter(|given| *given != policy)
        {
            return refuse(
                format!("string value of PreemptionPolicy ({given})"),
                policy.to_owned(),
            );
        }
        if !class.is_null() {
            spec["priorityClassName"] = class["metadata"]["name"].clone();
        }
        spec["priority"] = json!(priority);
        spec["preemptionPolicy"] = json!(policy);
        Ok(())
    }

    fn validate(
        &self,
        request: &Attributes,
        class: &Value,
        cluster: &Overlay,
        effects: &mut Effects,
    ) -> Checked<()> {
        let name = request.key.name.as_str();
        if request.verb == Verb::Delete && SystemClass::named(name).is_some() {
            return Err(request.forbidden("this is a system priority class and cannot be deleted"));
        }
        // A restore may write the old default before it changes the new one.
        let was_default = request.old.is_some_and(|old| old["globalDefault"] == true);
        if class["globalDefault"] != true || was_default || request.origin == Origin::Restore {
            return Ok(());
        }
        match default_classes(cluster).next() {
            Some(other) => Err(request.forbidden(&format!(
                "PriorityClass {} is already marked as default. Only one default can exist",
                text(&other["metadata"]["name"])
            ))),
            None => {
                // Of two concurrent writers of a default, one is rejected and then sees the other's class.
                let guard = Key::new(eventstore::Hidden::Defaults.name(), "", "priorityclass");
                effects.expectations.push(cluster.unchanged(&guard));
                effects.touch(guard);
                Ok(())
            }
        }
    }
}

/// A system class resolves even before it is stored.
fn class_named(name: &str, cluster: &Overlay) -> Option<Value> {
    let stored = cluster
        .get(&Key::new(RESOURCE, "", name))
        .map(|class| class.to_value());
    stored.or_else(|| SystemClass::named(name).map(SystemClass::to_object))
}

/// A restore or an earlier release can leave two defaults. As in Kubernetes, pods then get the lower one.
fn default_classes(cluster: &Overlay) -> impl Iterator<Item = Value> {
    let classes = cluster
        .list(RESOURCE, "")
        .filter(|class| SystemClass::named(&class.key.name).is_none());
    classes
        .map(|class| class.to_value())
        .filter(|class| class["globalDefault"] == true)
}
