//! Creates the built-in StorageClass, once in a cluster's life: a user who deletes or changes it is not overruled.
//!
//! The same event marks the namespace `kube-system`. A mark on a visible object also survives a restore into a new cluster.

use apiserver::registry::{Plan, Registry, WriteError};
use apiserver::server_write;
use eventstore::{Intent, Key, View};
use kinds::resources::storage::storageclass;
use serde_json::{Value, json};
use types::local_volume::PROVISIONER;
use types::write::Operation;

const NAME: &str = "local";
const NAMESPACE: &str = "kube-system";
const MARK: &str = "reckon.dev/storage-class-created";

pub(super) async fn ensure(registry: &Registry) -> Result<(), WriteError> {
    let mut planner = |view: &View| {
        let writes = operations(view).into_iter();
        let writes = writes.map(|(key, operation)| registry.resolve(key, operation));
        Ok(Plan::new(Intent::Create, writes.collect::<Result<_, _>>()?))
    };
    server_write::objects(registry, &mut planner).await
}

fn operations(view: &View) -> Vec<(Key, Operation)> {
    let namespace_key = Key::namespace_object(NAMESPACE);
    let stored = view.get(&namespace_key);
    let mut namespace = stored.map_or_else(
        || json!({"kind": "Namespace", "apiVersion": "v1", "metadata": {"name": NAMESPACE}}),
        |stored| stored.to_value(),
    );
    if namespace["metadata"]["annotations"].get(MARK).is_some() {
        return Vec::new();
    }
    namespace["metadata"]["annotations"][MARK] = json!("true");
    let mut operations = vec![match stored {
        Some(_) => (namespace_key, Operation::Update(namespace)),
        None => (namespace_key, Operation::Create(namespace)),
    }];
    let key = Key::new(storageclass::RESOURCE, "", NAME);
    if view.get(&key).is_none() {
        // The newest default class wins, so in an upgraded cluster this one would displace the user's.
        let mut classes = view.list(storageclass::RESOURCE, None);
        let has_default = classes.any(|class| storageclass::is_default(&class.to_value()));
        operations.push((key, Operation::Create(class(!has_default))));
    }
    operations
}

fn class(is_default: bool) -> Value {
    json!({
        "kind": "StorageClass", "apiVersion": "storage.k8s.io/v1",
        "metadata": {"name": NAME, "annotations": {"storageclass.kubernetes.io/is-default-class": is_default.to_string()}},
        "provisioner": PROVISIONER, "reclaimPolicy": "Delete", "volumeBindingMode": "WaitForFirstConsumer",
    })
}
