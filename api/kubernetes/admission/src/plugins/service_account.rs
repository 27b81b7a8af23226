//! ServiceAccount: a new pod's account must exist, and gives the pod its image pull secrets and a mounted token.
//! A mirror pod has no account and no Secrets.

mod mountable_secrets;

use super::pod_references::{is_mirror, names_secret, projections};
use crate::{Attributes, Effects, Origin, Overlay, Plugin};
use eventstore::{Key, Object};
use kinds::kind::Checked;
use kinds::resources::core::pod::TOKEN_VOLUME_PREFIX;
use serde_json::{Value, json};
use types::json::{items, text};

const DEFAULT_ACCOUNT: &str = "default";
const TOKEN_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Kubernetes' marker for a token whose life may be extended.
const TOKEN_S: i64 = 3607;

pub(super) struct ServiceAccount;

impl Plugin for ServiceAccount {
    fn handles(&self, request: &Attributes) -> bool {
        let adds_container =
            request.key.resource == "pods" && request.subresource == "ephemeralcontainers";
        (request.creates("pods") || adds_container) && request.origin != Origin::Restore
    }

    fn mutate(&self, request: &Attributes, object: &mut Value, cluster: &Overlay) -> Checked<()> {
        if request.old.is_some() {
            return Ok(());
        }
        if is_mirror(object) {
            return check_mirror(object).map_err(|why| request.forbidden(why));
        }
        let account = account_of(request, object, cluster)?;
        let key = &account.key;
        let account = account.to_value();
        let spec = &mut object["spec"];
        spec["serviceAccountName"] = json!(&*key.name);
        spec["serviceAccount"] = json!(&*key.name);
        let secrets = &account["imagePullSecrets"];
        if !items(secrets).is_empty() && items(&spec["imagePullSecrets"]).is_empty() {
            spec["imagePullSecrets"] = secrets.clone();
        }
        let automounts = |value: &Value| value["automountServiceAccountToken"].as_bool();
        if automounts(spec).or(automounts(&account)).unwrap_or(true) {
            mount_token(request, spec);
        }
        Ok(())
    }

    fn validate(
        &self,
        request: &Attributes,
        pod: &Value,
        cluster: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        if is_mirror(pod) {
            return check_mirror(pod).map_err(|why| request.forbidden(why));
        }
        let account = account_of(request, pod, cluster)?;
        mountable_secrets::check(account, pod, request.old.is_some())
            .map_err(|why| request.forbidden(&why))
    }

    /// A controller creates the default account right after its namespace.
    fn is_early(&self, request: &Attributes, object: &Value, cluster: &Overlay) -> bool {
        let account = account_key(request, object);
        let namespace = cluster.get(&Key::namespace_object(account.namespace.clone()));
        account.name == DEFAULT_ACCOUNT
            && namespace.is_some_and(|namespace| !namespace.is_terminating())
            && cluster.get(&account).is_none()
    }
}

fn check_mirror(pod: &Value) -> Result<(), &'static str> {
    let mut sources = items(&pod["spec"]["volumes"]).iter().flat_map(projections);
    if !text(&pod["spec"]["serviceAccountName"]).is_empty() {
        Err("a mirror pod may not reference service accounts")
    } else if names_secret(pod) {
        Err("a mirror pod may not reference secrets")
    } else if sources.any(|source| !source["serviceAccountToken"].is_null()) {
        Err("a mirror pod may not use ServiceAccountToken volume projections")
    } else {
        Ok(())
    }
}

fn account_of<'a>(request: &Attributes, pod: &Value, cluster: &'a Overlay) -> Checked<&'a Object> {
    let key = account_key(request, pod);
    cluster.get(&key).map(AsRef::as_ref).ok_or_else(|| {
        let (namespace, name) = (&key.namespace, key.name.as_str());
        request.forbidden(&format!(
            "error looking up service account {namespace}/{name}: serviceaccount {name:?} not found"
        )).by(&key.resource, namespace, name)
    })
}

fn account_key(request: &Attributes, pod: &Value) -> Key {
    let name = match text(&pod["spec"]["serviceAccountName"]) {
        "" => DEFAULT_ACCOUNT,
        name => name,
    };
    Key::new("serviceaccounts", request.key.namespace.clone(), name)
}

/// Mounts the token, the cluster's CA and the namespace in every container that has no mount of its own at that path.
fn mount_token(request: &Attributes, spec: &mut Value) {
    let has_token = |volume: &&Value| {
        let sources = items(&volume["projected"]["sources"]);
        text(&volume["name"]).starts_with(TOKEN_VOLUME_PREFIX)
            && sources
                .iter()
                .any(|source| source.get("serviceAccountToken").is_some())
    };
    let existing = items(&spec["volumes"]).iter().find(has_token);
    let is_new = existing.is_none();
    let name = match existing {
        Some(volume) => text(&volume["name"]).to_owned(),
        None => format!("{TOKEN_VOLUME_PREFIX}{}", request.random.suffix()),
    };
    let mut mounted = false;
    for list in ["initContainers", "containers"] {
        for container in spec
            .get_mut(list)
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten()
        {
            let mounts = items(&container["volumeMounts"]);
            if !mounts.iter().any(|mount| mount["mountPath"] == TOKEN_PATH) {
                let mount = json!({"name": name, "readOnly": true, "mountPath": TOKEN_PATH});
                push(&mut container["volumeMounts"], mount);
                mounted = true;
            }
        }
    }
    if mounted && is_new {
        let volume = json!({"name": name, "projected": {"defaultMode": 420, "sources": [
            {"serviceAccountToken": {"expirationSeconds": TOKEN_S, "path": "token"}},
            {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
            {"downwardAPI": {"items": [{"path": "namespace", "fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.namespace"}}]}},
        ]}});
        push(&mut spec["volumes"], volume);
    }
}

fn push(list: &mut Value, item: Value) {
    match list.as_array_mut() {
        Some(list) => list.push(item),
        None => *list = json!([item]),
    }
}
