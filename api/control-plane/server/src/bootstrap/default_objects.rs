//! The cluster-scoped objects that every cluster has. Those that are missing are created in one event; the others are left as they are,
//! except that the default ServiceCIDR gains a second IP family when the servers do.

use admission::write::Write;
use apiserver::registry::{Plan, Registry, WriteError};
use apiserver::server_write;
use eventstore::{Intent, Key, View};
use kinds::catalog::Catalog;
use kinds::resources::apiregistration;
use kinds::resources::flowcontrol;
use kinds::resources::networking::servicecidr;
use kinds::resources::scheduling::configuration;
use kinds::resources::scheduling::priorityclass::{SYSTEM_CLASSES, SystemClass};
use serde_json::{Value, json};
use types::error::StatusError;
use types::json::{items, text};
use types::write::Operation;

/// Each source gives objects of built-in kinds, with `apiVersion` and `kind`. It takes the Service ranges.
const SOURCES: &[fn(&str) -> Vec<Value>] = &[
    |_| SYSTEM_CLASSES.iter().map(SystemClass::to_object).collect(),
    |ranges| vec![service_cidr(ranges)],
    |_| flowcontrol::defaults::objects(),
    |_| apiregistration::local::objects(),
    |_| vec![configuration::definition()],
];

pub(super) async fn ensure(registry: &Registry, ranges: &str) -> Result<(), WriteError> {
    let objects = SOURCES.iter().flat_map(|source| source(ranges));
    let creates: Result<Vec<Write>, _> = objects.map(create).collect();
    let creates = creates.map_err(WriteError::Refused)?;
    let mut planner = |view: &View| {
        let missing = creates
            .iter()
            .filter(|create| view.get(&create.key).is_none());
        Ok(Plan::new(Intent::Create, missing.cloned().collect()))
    };
    server_write::objects(registry, &mut planner).await?;
    extend_service_cidr(registry, ranges).await
}

/// A stored range that differs from the flag's is immutable, so this write is refused and the caller logs why.
async fn extend_service_cidr(registry: &Registry, ranges: &str) -> Result<(), WriteError> {
    let key = Key::new(servicecidr::RESOURCE, "", servicecidr::DEFAULT_NAME);
    let wanted = Vec::from_iter(ranges.split(',').map(Value::from));
    let mut planner = |view: &View| {
        let mut writes = Vec::new();
        if let Some(mut stored) = view.get(&key).map(|stored| stored.to_value())
            && !items(&stored["spec"]["cidrs"]).starts_with(&wanted)
        {
            stored["spec"]["cidrs"] = json!(wanted);
            writes.push(registry.resolve(key.clone(), Operation::Update(stored))?);
        }
        Ok(Plan::new(Intent::Update, writes))
    };
    server_write::objects(registry, &mut planner).await
}

fn create(object: Value) -> Result<Write, StatusError> {
    let (api_version, name) = (text(&object["apiVersion"]), text(&object["kind"]));
    let catalog = Catalog::builtin();
    let kind = catalog.by_kind(api_version, name);
    let kind = kind.ok_or_else(|| {
        StatusError::internal(&format!("{api_version} {name} is not a built-in kind"))
    })?;
    let key = Key::new(kind.resource(), "", text(&object["metadata"]["name"]));
    Ok(Write::new(kind, key, Operation::Create(object)))
}

fn service_cidr(ranges: &str) -> Value {
    let cidrs = Vec::from_iter(ranges.split(','));
    json!({
        "kind": "ServiceCIDR", "apiVersion": "networking.k8s.io/v1",
        "metadata": {"name": servicecidr::DEFAULT_NAME, "finalizers": [reconcilers::SERVICE_CIDR_FINALIZER]},
        "spec": {"cidrs": cidrs},
    })
}
