//! Priority: a new pod's priority follows from its class. Only the two system classes exist.

use super::{Attributes, Overlay, Plugin};
use crate::kind::Checked;
use serde_json::{Value, json};

pub(super) struct Priority;

impl Plugin for Priority {
    fn handles(&self, request: &Attributes) -> bool {
        request.creates("pods")
    }

    fn mutate(&self, request: &Attributes, object: &mut Value, _: &Overlay) -> Checked<()> {
        let Some(spec) = object.get_mut("spec").and_then(Value::as_object_mut) else {
            return Ok(());
        };
        let class = spec.get("priorityClassName").and_then(Value::as_str);
        let computed = match class.unwrap_or_default() {
            "" => 0,
            "system-node-critical" => 2_000_001_000,
            "system-cluster-critical" => 2_000_000_000,
            class => {
                return Err(
                    request.forbidden(&format!("no PriorityClass with name {class} was found"))
                );
            }
        };
        if let Some(priority) = spec.get("priority").and_then(Value::as_i64)
            && priority != computed
        {
            return Err(request.forbidden(&format!(
                "the integer value of priority ({priority}) must not be provided in pod spec; priority admission controller computed {computed} from the given PriorityClass name"
            )));
        }
        spec.insert("priority".into(), json!(computed));
        if spec.get("preemptionPolicy").is_none_or(Value::is_null) {
            spec.insert("preemptionPolicy".into(), json!("PreemptLowerPriority"));
        }
        Ok(())
    }
}
