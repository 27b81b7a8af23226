//! Publishes the API's CA as the only ClusterTrustBundle of the signer `kubernetes.io/kube-apiserver-serving`.

use crate::runtime::change::{absent, create, delete, unchanged, update};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers};
use crate::world::{World, resource};
use eventstore::{Digest, Intent, Key, Time};
use serde_json::json;
use types::certificates::{TRUST_BUNDLES, bundle_prefix};

const SIGNER: &str = "kubernetes.io/kube-apiserver-serving";
/// Its only key is this Namespace, because that always exists.
const ANCHOR: &str = "kube-system";

/// The end of an upgrade triggers no reconciler.
const LEVEL_CHECK_MS: i64 = 60_000;

#[derive(Debug)]
pub struct TrustBundlePublisher {
    pub root_ca_pem: String,
}

impl Reconciler for TrustBundlePublisher {
    fn name(&self) -> &'static str {
        "clustertrustbundle-publisher"
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::NAMESPACES)
            .only(|it, _| it.object.key.name == ANCHOR)
            .watches(TRUST_BUNDLES, |_, _| vec![Key::namespace_object(ANCHOR)])
    }

    fn decide(&self, world: &World, anchor: &Key, _: &mut RoundState, now: Time) -> Decision {
        if anchor.name != ANCHOR || !self.root_ca_pem.contains("CERTIFICATE") {
            return Decision::nothing();
        } else if world.level < eventstore::VERSION_FACTS {
            return Decision::nothing().requeue(now.plus_ms(LEVEL_CHECK_MS));
        }
        let (prefix, digest) = (
            bundle_prefix(SIGNER),
            Digest::of(&[self.root_ca_pem.as_bytes()]).to_string(),
        );
        let key = Key::new(TRUST_BUNDLES, "", format!("{prefix}{digest:.24}"));
        let spec = json!({"signerName": SIGNER, "trustBundle": self.root_ca_pem});
        let mut steps = Vec::new();
        if world.get(&key).is_none() {
            let object = json!({"kind": "ClusterTrustBundle", "apiVersion": "certificates.k8s.io/v1", "metadata": {"name": key.name}, "spec": spec});
            steps.push((absent(&key), create(&key, object)));
        }
        for cached in world
            .list(TRUST_BUNDLES, None)
            .filter(|it| it.object.key.name.starts_with(&prefix) && !it.object.is_terminating())
        {
            let mut object = cached.object.to_value();
            if cached.object.key != key {
                steps.push((unchanged(cached), delete(cached)));
            } else if object["spec"] != spec {
                object["spec"] = spec.clone();
                steps.push((unchanged(cached), update(cached, object)));
            }
        }
        if steps.is_empty() {
            return Decision::nothing();
        }
        let (expectations, writes) = steps.into_iter().unzip();
        Decision::propose(Draft {
            intent: Intent::Reconcile {
                what: "publish the API's CA".into(),
            },
            expectations,
            writes,
        })
    }
}
