//! The objects that a kubelet must read to run a pod or to mount a volume.

use eventstore::Key;
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{entries, items, text};

const SECRETS: &str = "secrets";
const CONFIG_MAPS: &str = "configmaps";
const CLAIMS: &str = "persistentvolumeclaims";
const RESOURCE_CLAIMS: &str = "resource.k8s.io/resourceclaims";

/// Nothing for a mirror pod, because a node creates those itself and could name any Secret.
pub(super) fn of_pod(key: &Key, pod: &Value) -> BTreeSet<Key> {
    let mut found = BTreeSet::new();
    if !pod["metadata"]["annotations"]["kubernetes.io/config.mirror"].is_null() {
        return found;
    }
    let mut add = |resource: &str, name: &Value| {
        if !text(name).is_empty() {
            found.insert(Key::new(resource, key.namespace.clone(), text(name)));
        }
    };
    let (spec, status) = (&pod["spec"], &pod["status"]);
    add("serviceaccounts", &spec["serviceAccountName"]);
    for secret in items(&spec["imagePullSecrets"]) {
        add(SECRETS, &secret["name"]);
    }
    let lists = ["initContainers", "containers", "ephemeralContainers"];
    for container in lists.into_iter().flat_map(|list| items(&spec[list])) {
        for source in items(&container["envFrom"]) {
            add(SECRETS, &source["secretRef"]["name"]);
            add(CONFIG_MAPS, &source["configMapRef"]["name"]);
        }
        for variable in items(&container["env"]) {
            add(SECRETS, &variable["valueFrom"]["secretKeyRef"]["name"]);
            add(
                CONFIG_MAPS,
                &variable["valueFrom"]["configMapKeyRef"]["name"],
            );
        }
    }
    for volume in items(&spec["volumes"]) {
        for (_, source) in entries(volume) {
            add(SECRETS, &source["secretName"]);
            add(SECRETS, &source["secretRef"]["name"]);
            add(SECRETS, &source["nodePublishSecretRef"]["name"]);
        }
        for source in items(&volume["projected"]["sources"]) {
            add(SECRETS, &source["secret"]["name"]);
            add(CONFIG_MAPS, &source["configMap"]["name"]);
        }
        add(CONFIG_MAPS, &volume["configMap"]["name"]);
        add(CLAIMS, &volume["persistentVolumeClaim"]["claimName"]);
        if !volume["ephemeral"].is_null() {
            add(
                CLAIMS,
                &format!("{}-{}", key.name, text(&volume["name"])).into(),
            );
        }
    }
    for claim in items(&spec["resourceClaims"]) {
        add(RESOURCE_CLAIMS, &claim["resourceClaimName"]);
        let statuses = items(&status["resourceClaimStatuses"]).iter();
        for generated in statuses.filter(|generated| generated["name"] == claim["name"]) {
            if !claim["resourceClaimTemplateName"].is_null() {
                add(RESOURCE_CLAIMS, &generated["resourceClaimName"]);
            }
        }
    }
    add(
        RESOURCE_CLAIMS,
        &status["extendedResourceClaimStatus"]["resourceClaimName"],
    );
    found
}

/// The claim of a bound PersistentVolume, and its Secrets except those for a CSI controller.
pub(super) fn of_volume(volume: &Value) -> Option<(Key, Vec<Key>)> {
    let claim = volume["spec"].get("claimRef")?;
    let claim = Key::new(CLAIMS, text(&claim["namespace"]), text(&claim["name"]));
    let mut secrets = Vec::new();
    let mut add = |namespace: &Value, name: &Value| {
        let namespace = match text(namespace) {
            "" => claim.namespace.clone(),
            own => own.into(),
        };
        if !text(name).is_empty() {
            secrets.push(Key::new(SECRETS, namespace, text(name)));
        }
    };
    for (_, source) in entries(&volume["spec"]) {
        add(&source["secretNamespace"], &source["secretName"]);
        for field in [
            "secretRef",
            "nodePublishSecretRef",
            "nodeStageSecretRef",
            "nodeExpandSecretRef",
        ] {
            add(&source[field]["namespace"], &source[field]["name"]);
        }
    }
    Some((claim, secrets))
}
