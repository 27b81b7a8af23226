//! The leader creates ClusterSettings, and records in it the values that every voter gives as flags.
//!
//! The definition, the object and the hidden record are one event, so the object counts from the moment it exists.

use super::{InForce, exchange, report};
use apiserver::registry::Registry;
use apiserver::server_write;
use eventstore::{Body, Change, Intent, Key, Mutation, VERSION_CLUSTER_SETTINGS, View};
use replica::Draft;
use replica::membership::stored;
use serde_json::{Value, json};
use settings::definition::{VERSION, definition};
use settings::{Settings, Stored, table};
use std::time::Duration;
use tokio::time::Instant;
use types::cluster_settings::{DEFINITION_NAME, GROUP, KIND, NAME, RESOURCE};
use types::definition::DEFINITIONS;

const TIMEOUT: Duration = Duration::from_secs(10);

/// For a new cluster, before it becomes ready: a server that joins at once must inherit its settings.
pub(crate) async fn seed(registry: &Registry, in_force: &InForce) {
    if Stored::of(&registry.view()).is_none() {
        exchange::round(registry.replica(), in_force).await;
        record(registry, in_force).await;
    }
}

/// Does nothing while a voter is silent. A failure is left to the next call.
pub(super) async fn record(registry: &Registry, in_force: &InForce) {
    // A fork and a mirror use only their flags.
    if registry.is_mirror() || recovery::new_cluster::fork::is_fork(&registry.view()) {
        return;
    }
    let plan = |view: &View| draft(view, &report::agreed(&in_force.voters())?);
    if plan(&registry.view()).is_none() {
        return;
    }

    // A voter may have been restarted with other flags since it last answered.
    let replica = registry.replica();
    exchange::round(replica, in_force).await;
    let (request, deadline) = (
        &mut server_write::request(replica),
        Instant::now() + TIMEOUT,
    );
    if let Err(error) =
        server_write::hidden(replica, request, deadline, |view| Ok(plan(view))).await
    {
        tracing::debug!(
            error = error.message,
            "failed to record the cluster's settings; retrying"
        );
    }
}

fn draft(view: &View, agreed: &Settings) -> Option<Draft> {
    if view.level < VERSION_CLUSTER_SETTINGS {
        return None;
    }
    let changes = match Stored::of(view) {
        Some(stored) => update(view, &stored, agreed)?,
        None => create(view, agreed),
    };

    let keys = changes.iter().map(|it| it.key.clone());
    let mut keys = Vec::from_iter(keys.chain([Stored::key(), Stored::record_key()]));
    keys.sort();
    keys.dedup();
    let expectations = keys.into_iter().map(|key| stored::unchanged(view, key));
    let intent = Intent::Reconcile {
        what: "record the servers' flags".into(),
    };
    Some(Draft::objects(intent, expectations.collect(), changes))
}

/// What an earlier release or an imported cluster has under these names is removed first, because no server wrote it.
fn create(view: &View, agreed: &Settings) -> Vec<Change> {
    let definition_key = Key::new(DEFINITIONS, "", DEFINITION_NAME);
    let foreign = view.list(RESOURCE, None).chain(view.get(&definition_key));
    let removals = Vec::from_iter(foreign.map(|it| stored::remove(it.key.clone())));
    if !removals.is_empty() {
        return removals;
    }

    let first = Stored::default().with_recorded(agreed);
    let object = json!({
        "apiVersion": format!("{GROUP}/{VERSION}"), "kind": KIND,
        "metadata": {"name": NAME, "generation": 1}, "spec": first.spec,
    });
    vec![
        put(definition_key, &definition(&view.time().to_string())),
        record_of(&first),
        put(Stored::key(), &object),
    ]
}

/// None if nothing is new.
fn update(view: &View, stored: &Stored, agreed: &Settings) -> Option<Vec<Change>> {
    let next = stored.with_recorded(agreed);
    if next == *stored {
        return None;
    }
    if next.spec == stored.spec {
        return Some(vec![record_of(&next)]);
    }

    // The other fields keep their author's spelling.
    let mut object = view.get(&Stored::key())?.to_value();
    let mut spec = object["spec"].as_object().cloned().unwrap_or_default();
    for setting in table::all().filter(|it| next.spec.get(it) != stored.spec.get(it)) {
        match next.spec.get(setting) {
            Some(value) => spec.insert(setting.field.to_owned(), value.clone()),
            None => spec.shift_remove(setting.field),
        };
    }
    let generation = object["metadata"]["generation"]
        .as_u64()
        .unwrap_or_default();
    object["metadata"]["generation"] = json!(generation + 1);
    object["spec"] = spec.into();
    Some(vec![record_of(&next), put(Stored::key(), &object)])
}

fn record_of(settings: &Stored) -> Change {
    stored::put(Stored::record_key(), "RecordedSettings", &settings.recorded)
}

fn put(key: Key, object: &Value) -> Change {
    let body = Body::cut(object)
        .expect("the object has a name, and its documents have passed their parsers");
    let what = Mutation::Put {
        body,
        delete_grace_s: None,
    };
    Change { key, what }
}
