//! The way back to Kubernetes: a cluster's objects in etcd, as kube-apiserver stores them.

mod etcd;
mod layout;
mod revisions;

pub use etcd::{Etcd, EtcdTls};
pub use layout::{Entry, entries};

use crate::import::Finding;
use crate::source::{Snapshot, Source, SourceError};
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rsa::PublicKeyComponents;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::Value;
use types::json::{items, text};
use types::local_volume::PROVISIONER;

const PEM_LINE_CHARS: usize = 64;

/// The keys that verify the cluster's tokens, as kube-apiserver's `--service-account-key-file` takes them.
pub async fn token_keys(source: &Source) -> Result<String, SourceError> {
    let pem = |jwk: &Value| {
        let number = |name: &str| URL_SAFE_NO_PAD.decode(text(&jwk[name])).ok();
        let der = STANDARD.encode(
            PublicKeyComponents {
                n: number("n")?,
                e: number("e")?,
            }
            .as_der()
            .ok()?
            .as_ref(),
        );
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
    let keys: Option<String> = items(&source.get("/openid/v1/jwks").await?["keys"])
        .iter()
        .map(pem)
        .collect();
    keys.ok_or_else(|| SourceError::new("a token key is not an RSA key"))
}

/// What only Reckon runs, and what has changed since `exported`.
pub fn warnings(exported: &Snapshot, later: &Snapshot) -> Vec<Finding> {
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
    let findings = [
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
        let named = warnings(&snapshot, &snapshot)
            .into_iter()
            .flat_map(|it| it.items);
        assert_eq!(
            Vec::from_iter(named),
            ["nodes/a", "storage.k8s.io/storageclasses/local"]
        );
    }
}
