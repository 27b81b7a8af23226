//! Gives every namespace the ServiceAccount `default` and the ConfigMap `kube-root-ca.crt` with the API's certificate authority.
//!
//! Both are recreated when they are deleted, and the ConfigMap's data is restored when it is changed.

use crate::runtime::change::{absent, active_namespace, create, unchanged, update};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers};
use crate::world::{Delta, World, resource};
use eventstore::{Intent, Key, Time};
use serde_json::json;

pub const NAME: &str = "serviceaccount-controller";

const ACCOUNT: &str = "default";
const AUTHORITY: &str = "kube-root-ca.crt";

#[derive(Debug)]
pub struct ServiceAccounts {
    /// Of the API servers, PEM; empty: none is published.
    pub root_ca_pem: String,
}

impl Reconciler for ServiceAccounts {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        let namespace =
            |delta: &Delta, _: &World| vec![Key::namespace_object(delta.key.namespace.clone())];
        Triggers::for_resource(resource::NAMESPACES)
            .watches(resource::SERVICE_ACCOUNTS, namespace)
            .when(|delta, _| delta.key.name == ACCOUNT)
            .watches(resource::CONFIG_MAPS, namespace)
            .when(|delta, _| delta.key.name == AUTHORITY)
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, _: Time) -> Decision {
        if !world.namespace_is_active(&key.name) {
            return Decision::nothing();
        }
        let drafts = [account(world, key), self.authority(world, key)];
        Decision {
            drafts: drafts.into_iter().flatten().collect(),
            ..Decision::default()
        }
    }
}

fn account(world: &World, namespace: &Key) -> Option<Draft> {
    let key = Key::new(resource::SERVICE_ACCOUNTS, namespace.name.clone(), ACCOUNT);
    let object = json!({ "kind": "ServiceAccount", "apiVersion": "v1", "metadata": { "name": ACCOUNT, "namespace": &*namespace.name } });
    world.get(&key).is_none().then(|| Draft {
        intent: Intent::Create,
        expectations: vec![absent(&key), active_namespace(&namespace.name)],
        writes: vec![create(&key, object)],
    })
}

impl ServiceAccounts {
    fn authority(&self, world: &World, namespace: &Key) -> Option<Draft> {
        if self.root_ca_pem.is_empty() {
            return None;
        }
        let key = Key::new(resource::CONFIG_MAPS, namespace.name.clone(), AUTHORITY);
        let data = json!({ "ca.crt": self.root_ca_pem });
        match world.get(&key) {
            None => {
                let description = "Contains a CA bundle that can be used to verify the kube-apiserver when using internal endpoints such as \
                    the internal service IP or kubernetes.default.svc. No other usage is guaranteed across distributions of Kubernetes clusters.";
                let object = json!({
                    "kind": "ConfigMap", "apiVersion": "v1",
                    "metadata": {
                        "name": AUTHORITY, "namespace": &*namespace.name, "annotations": { "kubernetes.io/description": description },
                    },
                    "data": data,
                });
                let expectations = vec![absent(&key), active_namespace(&namespace.name)];
                Some(Draft {
                    intent: Intent::Create,
                    expectations,
                    writes: vec![create(&key, object)],
                })
            }
            Some(cached) => {
                let mut object = cached.object.to_value();
                if object["data"] == data || cached.object.is_terminating() {
                    return None;
                }
                object["data"] = data;
                Some(Draft {
                    intent: Intent::Update,
                    expectations: vec![unchanged(cached)],
                    writes: vec![update(cached, object)],
                })
            }
        }
    }
}
