//! RuntimeClass: a new pod's class must exist, and gives the pod its overhead, node selector and tolerations.

use crate::{Attributes, Effects, Origin, Overlay, Plugin};
use eventstore::Key;
use kinds::kind::Checked;
use kinds::resources::formats::amount;
use kinds::resources::node::runtimeclass::RESOURCE;
use serde_json::Value;
use types::json::{entries, items, text};

pub(super) struct RuntimeClass;

impl Plugin for RuntimeClass {
    fn handles(&self, request: &Attributes) -> bool {
        request.creates("pods") && request.origin != Origin::Restore
    }

    fn mutate(&self, request: &Attributes, pod: &mut Value, cluster: &Overlay) -> Checked<()> {
        let class = class_of(request, pod, cluster)?;
        if class.is_null() {
            return Ok(());
        }
        let (spec, overhead) = (&mut pod["spec"], &class["overhead"]["podFixed"]);
        if spec["overhead"].is_null() && !overhead.is_null() {
            spec["overhead"] = overhead.clone();
        }
        for (key, value) in entries(&class["scheduling"]["nodeSelector"]) {
            if let Some(given) = spec["nodeSelector"]
                .get(key)
                .filter(|given| *given != value)
            {
                return Err(request.forbidden(&format!(
                    "conflict: runtimeClass.scheduling.nodeSelector[{key}] = {}; pod.spec.nodeSelector[{key}] = {}",
                    text(value),
                    text(given)
                )));
            }
            spec["nodeSelector"][key] = value.clone();
        }
        for added in items(&class["scheduling"]["tolerations"]) {
            let own = items(&spec["tolerations"]);
            if !own.iter().any(|own| covers(own, added)) {
                let kept = own.iter().filter(|own| !covers(added, own));
                spec["tolerations"] = kept.chain([added]).cloned().collect();
            }
        }
        Ok(())
    }

    fn validate(
        &self,
        request: &Attributes,
        pod: &Value,
        cluster: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        let class = class_of(request, pod, cluster)?;
        let (defined, given) = (&class["overhead"]["podFixed"], &pod["spec"]["overhead"]);
        let amounts = |list| Vec::from_iter(entries(list).map(|(name, size)| (name, amount(size))));
        let why = if amounts(defined) == amounts(given) {
            return Ok(());
        } else if class["overhead"].is_null() {
            "Pod Overhead set without corresponding RuntimeClass defined Overhead"
        } else {
            "Pod's Overhead doesn't match RuntimeClass's defined Overhead"
        };
        Err(request.forbidden(&format!("pod rejected: {why}")))
    }
}

/// Null if the pod names no class.
fn class_of(request: &Attributes, pod: &Value, cluster: &Overlay) -> Checked<Value> {
    let name = text(&pod["spec"]["runtimeClassName"]);
    if name.is_empty() {
        return Ok(Value::Null);
    }
    let class = cluster
        .get(&Key::new(RESOURCE, "", name))
        .map(|class| class.to_value());
    class.ok_or_else(|| {
        request
            .forbidden(&format!("pod rejected: RuntimeClass {name:?} not found"))
            .by(RESOURCE, "", name)
    })
}

/// Whether `wide` tolerates every taint that `narrow` does, for at least as long.
fn covers(wide: &Value, narrow: &Value) -> bool {
    let exists = |toleration: &Value| toleration["operator"] == "Exists";
    let seconds = |toleration: &Value| toleration["tolerationSeconds"].as_i64().unwrap_or(i64::MAX);
    let same = |key: &str| wide[key] == narrow[key];
    (same("key") || (wide["key"].is_null() && exists(wide)))
        && (same("effect") || wide["effect"].is_null())
        && (exists(wide) || (!exists(narrow) && same("value")))
        && seconds(wide) >= seconds(narrow)
}
