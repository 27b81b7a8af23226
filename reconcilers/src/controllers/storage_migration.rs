//! Carries out StorageVersionMigrations (KEP-4192). One succeeds when no object of its resource is stored in another version, and then
//! removes the other versions from the definition's `status.storedVersions`. A refused write is reported and retried.
//!
//! The definition shows a migration in its condition StorageMigrating, with the generation that the objects are written for.

use super::served_kinds::{Definition, ESTABLISHED, ServedKinds};
use crate::runtime::budget::{self, Budget};
use crate::runtime::change::{unchanged, update_status};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers};
use crate::world::{CachedObject, Delta, Index, World, resource};
use eventstore::{Intent, Key, Text, Time, VERSION_KUBERNETES_1_38};
use serde_json::{Value, json};
use types::conditions::{self, Condition, status_of};
use types::definition::{DEFINITIONS, resource_of};
use types::json::{ensure_map, set_default, text};
use types::write::Operation;

pub(super) const MIGRATIONS: &str = "storagemigration.k8s.io/storageversionmigrations";
const RUNNING: &str = "Running";
const SUCCEEDED: &str = "Succeeded";
const FAILED: &str = "Failed";
const MIGRATING: &str = "StorageMigrating";
/// The objects of one decision.
const MAX_WRITES: usize = 100;
/// How long a migration waits for its resource to be defined.
const DEFINITION_WAIT_MS: i64 = 60_000;
/// The least duration, so that writes which began under the previous storage version have landed.
const SETTLE_MS: i64 = 5_000;

/// By their resource.
pub(super) const UNFINISHED: Index = Index {
    resource: MIGRATIONS,
    name: "unfinished",
    keys: |it| Vec::from_iter(unfinished(it)),
};

#[derive(Debug)]
pub struct StorageMigrations {
    pub kinds: ServedKinds,
}

impl Reconciler for StorageMigrations {
    fn name(&self) -> &'static str {
        "storage-version-migrator-controller"
    }

    fn triggers(&self) -> Triggers {
        fn of(world: &World, resource: &str) -> Vec<Key> {
            world
                .lookup(&UNFINISHED, resource)
                .map(|it| it.object.key.clone())
                .collect()
        }
        Triggers::for_resource(MIGRATIONS)
            .watches(DEFINITIONS, |delta, world| {
                of(world, &resource_of(&delta.key.name))
            })
            .watches(resource::ANY, |delta, world| of(world, &delta.key.resource))
            .when(|_, world| world.indexed(&UNFINISHED) > 0)
    }

    fn indexes(&self) -> Vec<Index> {
        vec![UNFINISHED, ESTABLISHED]
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some((migration, resource)) = world.get(key).and_then(|it| Some((it, unfinished(it)?)))
        else {
            return Decision::nothing();
        };
        let deadline = world.created(migration, now).plus_ms(DEFINITION_WAIT_MS);
        let (state, message) = match world.lookup(&ESTABLISHED, &resource).next() {
            _ if resource == "secrets" => (
                FAILED,
                "a migration does not encrypt Secrets again; use 'reckon secrets rotate'",
            ),
            _ if self.kinds.is_builtin(&resource) => (
                SUCCEEDED,
                "nothing was written, because a built-in resource has only one storage version",
            ),
            Some(definition) => return migrate(world, migration, definition, now),
            None if now < deadline => return Decision::nothing().requeue(deadline),
            None => (FAILED, "the cluster does not store this resource"),
        };
        Decision::propose(report(migration, state, message, now))
    }
}

fn is(migration: &Value, state: &str) -> bool {
    conditions::find(&migration["status"], state).is_some_and(|it| it["status"] == "True")
}

/// The resource, as the store names it, unless the migration has ended.
fn unfinished(cached: &CachedObject) -> Option<Text> {
    let migration = cached.object.to_value();
    let resource = ["group", "resource"]
        .map(|it| text(&migration["spec"]["resource"][it]))
        .join("/");
    (!is(&migration, SUCCEEDED) && !is(&migration, FAILED))
        .then(|| resource.trim_start_matches('/').into())
}

fn migrate(
    world: &World,
    migration: &CachedObject,
    definition: &CachedObject,
    now: Time,
) -> Decision {
    if !is(&migration.object.to_value(), RUNNING) {
        return Decision::propose(report(
            migration,
            RUNNING,
            "writing the objects; an Event names any that is refused",
            now,
        ));
    }
    let decoded = Definition::read(definition).unwrap_or_default();
    let version = decoded.storage_version().unwrap_or_default();
    let (wanted, resource, mut budget) = (
        format!("{}/{version}", decoded.spec.group),
        resource_of(&definition.object.key.name),
        Budget(budget::DECISION),
    );
    let outdated = world
        .list(&resource, None)
        .filter(|it| *it.meta.api_version != wanted)
        .take(MAX_WRITES)
        .take_while(|it| budget.admits(it.weight()));
    let drafts = Vec::from_iter(outdated.map(|it| Draft {
        intent: Intent::Reconcile {
            what: format!("store as {wanted}").into(),
        },
        expectations: vec![unchanged(it)],
        writes: vec![(it.object.key.clone(), Operation::Migrate)],
    }));
    let earliest = world.created(migration, now).plus_ms(SETTLE_MS);
    if !drafts.is_empty() {
        return Decision {
            drafts,
            ..Decision::nothing()
        };
    } else if now < earliest {
        return Decision::nothing().requeue(earliest);
    }
    let (mut draft, mut object) = (
        report(
            migration,
            SUCCEEDED,
            &format!("every object is stored as {wanted}"),
            now,
        ),
        definition.object.to_value(),
    );
    object["status"]["storedVersions"] = json!([version]);
    let message = "The migration has succeeded and the stored versions have been updated";
    let succeeded = Condition::new(MIGRATING, "False", "MigrationSucceeded", message);
    set_migrating(world, definition, &mut object["status"], &succeeded, now);
    draft.expectations.push(unchanged(definition));
    draft.writes.push(update_status(definition, object));
    Decision::propose(draft)
}

/// The definitions that a migration has begun or ceased to concern.
pub(super) fn definitions_of(delta: &Delta, world: &World) -> Vec<Key> {
    let resources = delta.versions().filter_map(|it| unfinished(it));
    let definitions = resources.filter_map(|it| world.lookup(&ESTABLISHED, &it).next());
    definitions.map(|it| it.object.key.clone()).collect()
}

/// Shows in a definition's status that a migration runs, or has ended without success, as a deleted one has. True if the status changed.
pub(super) fn show_in_definition(
    world: &World,
    definition: &CachedObject,
    status: &mut Value,
    now: Time,
) -> bool {
    let resource = resource_of(&definition.object.key.name);
    let was_running = conditions::find(status, MIGRATING).is_some_and(|it| it["status"] == "True");
    let condition = match world.lookup(&UNFINISHED, &resource).next() {
        Some(migration) => {
            let message = format!("Migration {} is running", migration.object.key.name);
            Condition::new(MIGRATING, "True", "MigrationRunning", message)
        }
        None if was_running => Condition::new(
            MIGRATING,
            "False",
            "MigrationFailed",
            "The migration has failed",
        ),
        None => return false,
    };
    set_migrating(world, definition, status, &condition, now)
}

/// Release 0.6 would take the condition's generation for that of a controller which is behind, so it waits for the end of an upgrade.
fn set_migrating(
    world: &World,
    definition: &CachedObject,
    status: &mut Value,
    condition: &Condition,
    now: Time,
) -> bool {
    if world.level < VERSION_KUBERNETES_1_38 {
        return false;
    }

    let observed = json!({"observedGeneration": definition.meta.generation});
    conditions::set(status, condition, &observed, now)
}

fn report(migration: &CachedObject, state: &'static str, message: &str, now: Time) -> Draft {
    let mut object = migration.object.to_value();
    set_default(
        ensure_map(&mut object["status"]),
        "resourceVersion",
        migration.object.revision().to_string(),
    );
    let reason = format!(
        "StorageVersionMigration{}",
        if state == RUNNING {
            "InProgress"
        } else {
            state
        }
    );
    for name in [RUNNING, state] {
        conditions::set(
            &mut object["status"],
            &Condition::new(name, status_of(name == state), &reason, message),
            &Value::Null,
            now,
        );
    }
    Draft {
        intent: Intent::Status,
        expectations: vec![unchanged(migration)],
        writes: vec![update_status(migration, object)],
    }
}
