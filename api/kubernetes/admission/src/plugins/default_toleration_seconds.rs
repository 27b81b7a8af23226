//! DefaultTolerationSeconds: a new pod tolerates a not-ready or unreachable node for a limited time.

use crate::{Attributes, Overlay, Plugin};
use kinds::kind::Checked;
use kinds::resources::core::pod;
use serde_json::Value;

pub(super) struct DefaultTolerationSeconds(pub i64);

impl Plugin for DefaultTolerationSeconds {
    fn handles(&self, request: &Attributes) -> bool {
        request.creates("pods")
    }

    fn mutate(&self, _: &Attributes, object: &mut Value, _: &Overlay) -> Checked<()> {
        if let Some(spec) = object.get_mut("spec").and_then(Value::as_object_mut) {
            pod::tolerate_a_lost_node(spec, self.0);
        }
        Ok(())
    }
}
