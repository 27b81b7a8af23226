//! The pods of a node that is not ready are not ready either, which takes them out of their Services.

use super::NAME;
use crate::runtime::budget::{self, Budget};
use crate::runtime::change::{unchanged, update_status};
use crate::runtime::events::record_event;
use crate::runtime::{Decision, Draft};
use crate::world::{CachedObject, Delta, Pod, PodPhase, World};
use eventstore::{Intent, Key, Text, Time};
use serde_json::{Value, json};
use types::conditions::{self, Condition};
use types::events::{EventSpec, Severity};

/// How many pods one decision changes; more follow in the next.
const MAX_PODS: usize = 500;

const REASON: &str = "NodeNotReady";
/// Marks a pod whose node reported Ready=False. Its agent leaves the condition alone meanwhile.
const WHILE_CONNECTED: &str = "The node reports that it is not ready.";

/// The node of a pod that an agent has reported as ready although the node is not. A kubelet would overwrite each mark again.
pub(super) fn node_to_mark(delta: &Delta, world: &World) -> Vec<Key> {
    let pod = delta.after.as_deref().and_then(CachedObject::pod);
    let node = pod
        .filter(|pod| pod.ready)
        .and_then(|pod| pod.node.as_ref());
    let is_unready = |name: &&Text| {
        let ready = world.node(name).and_then(|(_, node)| node.ready.as_deref());
        ready.is_some_and(|ready| ready != "True") && world.session(name).is_some()
    };
    Vec::from_iter(
        node.filter(is_unready)
            .map(|name| Key::node_object(name.as_str())),
    )
}

/// Adds the drafts for a node's pods. `unready` is the status of the node's condition Ready, if that is not True.
pub(super) fn follow(
    world: &World,
    node: &str,
    unready: Option<&str>,
    mut decision: Decision,
    now: Time,
) -> Decision {
    let mut budget = Budget(budget::DECISION);
    for (cached, pod) in world.pods_on(node) {
        let wanted = match unready {
            Some("False") if pod.ready => Condition::new("Ready", "False", REASON, WHILE_CONNECTED),
            // After a silence only the node itself can tell whether the pod is ready.
            Some("Unknown") if pod.ready || is_marked(cached, pod) => {
                Condition::new("Ready", "False", REASON, "")
            }
            None if is_marked(cached, pod) => Condition::new("Ready", "True", "", ""),
            _ => continue,
        };
        if decision.drafts.len() > MAX_PODS || !budget.admits(cached.weight()) {
            return decision.requeue(now);
        }
        let mut object = cached.object.to_value();
        let more = json!({ "lastProbeTime": Value::Null });
        conditions::set(&mut object["status"], &wanted, &more, now);
        let mut writes = vec![update_status(cached, object)];
        if pod.ready {
            let event = EventSpec {
                component: NAME,
                severity: Severity::Warning,
                reason: REASON,
                message: "Node is not ready".to_owned(),
            };
            writes.extend(record_event(world, cached, &event, now));
        }
        decision.drafts.push(Draft {
            intent: Intent::Status,
            expectations: vec![unchanged(cached)],
            writes,
        });
    }
    decision
}

/// Whether the pod was ready at its node's last report, and is not ready only because the node reported Ready=False.
fn is_marked(cached: &CachedObject, pod: &Pod) -> bool {
    let has_text =
        || str::from_utf8(&cached.object.bytes).is_ok_and(|json| json.contains(WHILE_CONNECTED));
    !pod.ready && pod.phase == PodPhase::Running && has_text() && {
        let object = cached.object.to_value();
        let ready = conditions::find(&object["status"], "Ready");
        ready.is_some_and(|ready| ready["message"] == WHILE_CONNECTED)
    }
}
