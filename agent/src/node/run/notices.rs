//! Adds the conditions of `types::node_notices` to the node's status.

use serde_json::{Value, json};
use types::conditions::Condition;
use types::json::ensure_list;
use types::node_notices::{PODS_SET_ASIDE, PORTS_IN_USE, RANGE_CONFLICT, SEPARATOR};

use crate::pods::worker::NodeContext;
use crate::rfc3339;

/// `before` is the previous status.
pub(super) fn add(context: &NodeContext, before: &Value, status: &mut Value) {
    let ports = context.facts.network.ports_in_use.borrow().clone();
    let ports = ports
        .iter()
        .map(|(protocol, port)| format!("{port}/{}", protocol.lowercase().to_uppercase()));
    let routes = context.facts.network.route_conflicts.borrow().clone();
    for (name, reason, list) in [
        (PORTS_IN_USE, "HostListens", ports.collect()),
        (PODS_SET_ASIDE, "AgentDied", context.pods_set_aside()),
        (RANGE_CONFLICT, "RoutedElsewhere", routes),
    ] {
        if !list.is_empty() {
            let condition = Condition::new(name, "True", reason, list.join(SEPARATOR));
            let now = rfc3339(context.now());
            let condition = condition.after(before, &json!({"lastHeartbeatTime": now}), &now);
            // Tools expect Ready to come last.
            ensure_list(&mut status["conditions"]).insert(0, condition);
        }
    }
}
