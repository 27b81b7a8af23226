//! CustomResourceDefinitions: accepts their names, establishes them, and deletes their custom resources before they go.
//!
//! Names are accepted and the definition is established in one write, because every server derives its catalog from that write.
//! Follows the controllers of Kubernetes' apiextensions-apiserver.

mod approval;
mod cleanup;
mod names;

use super::served_kinds::{Definition, ESTABLISHED, ServedKinds};
use super::storage_migration::{self, MIGRATIONS, UNFINISHED};
use crate::runtime::change::{unchanged, update_status};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{Index, World, resource};
use eventstore::{Intent, Key, Time};
use serde_json::json;
use types::conditions::{self, Condition};
use types::definition::DEFINITIONS;
use types::json::{ensure_map, take_from};
use types::write::Operation;

pub const NAME: &str = "crd-controller";

#[derive(Debug)]
pub struct CustomDefinitions {
    pub kinds: ServedKinds,
}

impl Reconciler for CustomDefinitions {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(DEFINITIONS)
            .watches(DEFINITIONS, names::waiting_in_group)
            .watches(MIGRATIONS, storage_migration::definitions_of)
            .watches(resource::ANY, cleanup::waiting_for)
    }

    fn indexes(&self) -> Vec<Index> {
        vec![ESTABLISHED, names::NAMES, cleanup::TERMINATING, UNFINISHED]
    }

    fn decide(&self, world: &World, key: &Key, round: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key) else {
            return Decision::nothing();
        };
        let definition = match Definition::decode(cached) {
            Ok(definition) => definition,
            Err(why) => return Decision::wait(Waiting::Unreadable { why }),
        };
        if cached.object.is_terminating() {
            return cleanup::decide(world, &self.kinds, cached, &definition, now);
        }
        let (accepted, names) = names::accept(world, &definition, round);
        let established = match (definition.is_established(), names.status) {
            // An established definition keeps being served under the names that it has.
            (true, _) => None,
            (false, "True") => Some(Condition::new(
                "Established",
                "True",
                "InitialNamesAccepted",
                "the initial names have been accepted",
            )),
            (false, _) => Some(Condition::new(
                "Established",
                "False",
                "NotAccepted",
                "not all names are accepted",
            )),
        };
        let approval = approval::condition(&definition.spec.group, &cached.meta);
        let mut object = cached.object.to_value();
        let status = &mut object["status"];
        let mut changed = accepted != definition.status.accepted_names;
        ensure_map(status).insert("acceptedNames".into(), json!(accepted));
        for condition in [approval, Some(names), established].iter().flatten() {
            // As in Kubernetes, these conditions have a generation only if a client has written one.
            let mut kept = json!({});
            if let Some(stored) = conditions::find(status, condition.name) {
                take_from(stored, &mut kept, "observedGeneration");
            }
            changed |= conditions::set(status, condition, &kept, now);
        }
        if definition.is_established() {
            changed |= storage_migration::show_in_definition(world, cached, status, now);
        }
        if !changed {
            return Decision::nothing();
        }
        Decision::propose(Draft {
            intent: Intent::Status,
            expectations: vec![unchanged(cached)],
            writes: vec![update_status(cached, object)],
        })
    }

    /// Another definition may have taken a name meanwhile.
    fn confirm(
        &self,
        world: &World,
        key: &Key,
        drafts: &[Draft],
        round: &mut RoundState,
        _: Time,
    ) -> bool {
        let live = world
            .get(key)
            .filter(|cached| !cached.object.is_terminating());
        let Some(definition) = live.and_then(|cached| Definition::read(cached)) else {
            return true;
        };
        let accepted = json!(names::accept(world, &definition, round).0);
        let mut writes = drafts.iter().flat_map(|draft| &draft.writes);
        writes.all(|(_, operation)| match operation {
            Operation::Status(object) => object["status"]["acceptedNames"] == accepted,
            _ => true,
        })
    }
}
