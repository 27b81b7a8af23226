//! The way back to Kubernetes: a cluster's objects in etcd, as kube-apiserver stores them.

mod etcd;
mod layout;
mod revisions;

pub use etcd::{Etcd, EtcdTls};
pub use layout::{Entry, entries};

use crate::import::Finding;
use crate::source::Snapshot;
use apiserver::service_accounts::keys::{kubernetes_id, public_der};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use types::json::{items, text};
use types::local_volume::PROVISIONER;

const PEM_LINE_CHARS: usize = 64;

/// The keys that verify the cluster's tokens, as kube-apiserver's `--service-account-key-file` takes them.
pub fn token_keys(key_set: &Value) -> Option<String> {
    let pem = |jwk: &Value| {
        let der = STANDARD.encode(public_der(jwk)?);
        let lines = Vec::from_iter(
            der.as_bytes()
                .chunks(PEM_LINE_CHARS)
                .map(String::from_utf8_lossy),
        )
        .join("\n");
        Some(format!(
            "-----BEGIN PUBLIC KEY-----\n{lines}\n-----END PUBLIC KEY-----\n"
        ))
    };
    items(&key_set["keys"]).iter().map(pem).collect()
}

/// What only Reckon runs, and what has changed since `exported`.
pub fn warnings(exported: &Snapshot, later: &Snapshot, key_set: &Value) -> Vec<Finding> {
    let matching = |resource, is_own: fn(&Value) -> bool| {
        Vec::from_iter(
            exported
                .list(resource)
                .filter(|(_, it)| is_own(it))
                .map(|(key, _)| key),
        )
    };
    let agents = matching("nodes", |node| {
        text(&node["status"]["nodeInfo"]["kubeletVersion"]).contains("-reckon-")
    });
    let classes = matching("storage.k8s.io/storageclasses", |class| {
        class["provisioner"] == PROVISIONER
    });
    let volumes = matching("persistentvolumes", |volume| {
        volume["metadata"]["annotations"]["pv.kubernetes.io/provisioned-by"] == PROVISIONER
    });
    let profiles = exported
        .objects
        .keys()
        .filter(|key| key.resource.starts_with(layout::SCHEDULER_GROUP));
    let misnamed = items(&key_set["keys"])
        .iter()
        .filter(|jwk| kubernetes_id(jwk).as_deref() != jwk["kid"].as_str());
    let findings = [
        Finding::new(
            "token-keys",
            "Kubernetes refuses the tokens of these keys; run 'reckon token-key rotate', and let pods renew theirs first",
            misnamed.map(|jwk| text(&jwk["kid"])),
        ),
        Finding::new(
            "agents",
            "agents cannot join Kubernetes; replace them, and their built-in DNS, Service proxy, load balancer and network, first",
            agents,
        ),
        Finding::new(
            "volumes",
            "nothing will create or delete built-in volumes; move their data to another class first",
            classes.into_iter().chain(volumes),
        ),
        Finding::new(
            "scheduler",
            "these were left out; give them to kube-scheduler with --config",
            profiles,
        ),
        Finding::new(
            "writers",
            "these changed during the export, and etcd lacks the change",
            exported.changes_until(later),
        ),
    ];
    findings
        .into_iter()
        .filter(|it| !it.items.is_empty())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn what_needs_a_replacement_is_named() {
        let node = |name, version| {
            (
                "nodes",
                json!({"metadata": {"name": name}, "status": {"nodeInfo": {"kubeletVersion": version}}}),
            )
        };
        let class = (
            "storage.k8s.io/storageclasses",
            json!({"metadata": {"name": "local"}, "provisioner": PROVISIONER}),
        );
        let snapshot = Snapshot::of([
            node("a", "v1.36.2-reckon-0.3.0"),
            node("b", "v1.34.3"),
            class,
        ]);
        let named = warnings(&snapshot, &snapshot, &json!({"keys": [{"kid": "short"}]}))
            .into_iter()
            .flat_map(|it| it.items);
        assert_eq!(
            Vec::from_iter(named),
            ["short", "nodes/a", "storage.k8s.io/storageclasses/local"]
        );
    }
}
