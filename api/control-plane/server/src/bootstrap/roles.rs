//! Writes the default roles and bindings, and adds to the stored ones what they lack. As in Kubernetes, a server does so once after its
//! start: when it first leads.

use admission::rbac::reconcile::{Repair, repair};
use apiserver::registry::{Plan, Registry, WriteError};
use apiserver::server_write;
use eventstore::{Intent, View};
use kinds::rbac::defaults;
use types::deletion::DeleteOptions;
use types::write::Operation;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Cluster,
    /// Needs the system namespaces.
    Namespaces,
}

pub(super) async fn reconcile(registry: &Registry, scope: Scope) -> Result<(), WriteError> {
    let mut objects = defaults::objects();
    objects.retain(|(key, _)| key.namespace.is_empty() == (scope == Scope::Cluster));
    let mut planner = |view: &View| {
        let operations = objects.iter().filter_map(|(key, default)| {
            let operation = match view.get(key) {
                None => Operation::Create(default.clone()),
                Some(stored) => match repair(default, &stored.to_value())? {
                    Repair::Update(object) => Operation::Update(object),
                    Repair::Replace => Operation::Delete(DeleteOptions::default()),
                },
            };
            Some(registry.resolve(key.clone(), operation))
        });
        let intent = Intent::Reconcile {
            what: "write the default roles".into(),
        };
        Ok(Plan::new(intent, operations.collect::<Result<_, _>>()?))
    };
    server_write::objects(registry, &mut planner).await?;
    // Creates the bindings that the first pass has deleted.
    let view = registry.replica().view();
    if objects.iter().all(|(key, _)| view.get(key).is_some()) {
        Ok(())
    } else {
        server_write::objects(registry, &mut planner).await
    }
}
