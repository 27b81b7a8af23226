//! Keeps the condition `Dangling` of each FlowSchema, which says whether its priority level is missing.

use crate::runtime::change::{unchanged, update_status};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers};
use crate::world::{Delta, World};
use eventstore::{Intent, Key, Time};
use serde_json::Value;
use types::conditions::{self, Condition, status_of};
use types::json::text;

pub const NAME: &str = "flowschema-controller";

const FLOW_SCHEMAS: &str = "flowcontrol.apiserver.k8s.io/flowschemas";
const PRIORITY_LEVELS: &str = "flowcontrol.apiserver.k8s.io/prioritylevelconfigurations";

#[derive(Debug)]
pub struct FlowSchemas;

impl Reconciler for FlowSchemas {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        let all = |_: &Delta, world: &World| {
            let schemas = world.list(FLOW_SCHEMAS, None);
            schemas.map(|schema| schema.object.key.clone()).collect()
        };
        Triggers::for_resource(FLOW_SCHEMAS)
            .watches(PRIORITY_LEVELS, all)
            .when(|delta, _| delta.before.is_none() || delta.after.is_none())
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key) else {
            return Decision::nothing();
        };
        let mut object = cached.object.to_value();
        let level = text(&object["spec"]["priorityLevelConfiguration"]["name"]);
        let is_missing = world.get(&Key::new(PRIORITY_LEVELS, "", level)).is_none();
        let (reason, finding) = if is_missing {
            ("NotFound", "but there is no such object")
        } else {
            ("Found", "and it exists")
        };
        let message = format!(
            "This FlowSchema references the PriorityLevelConfiguration object named {level:?} {finding}"
        );
        let dangling = Condition::new("Dangling", status_of(is_missing), reason, message);
        if !conditions::set(&mut object["status"], &dangling, &Value::Null, now) {
            return Decision::nothing();
        }
        Decision::propose(Draft {
            intent: Intent::Status,
            expectations: vec![unchanged(cached)],
            writes: vec![update_status(cached, object)],
        })
    }
}
