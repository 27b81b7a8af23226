//! An account with the annotation `kubernetes.io/enforce-mountable-secrets` limits its pods to the Secrets that it lists.

use eventstore::Object;
use serde_json::Value;
use types::json::{items, text};

const ANNOTATION: &str = "kubernetes.io/enforce-mountable-secrets";

/// For a new pod, or for one that gets an ephemeral container.
pub(super) fn check(account: &Object, pod: &Value, is_ephemeral: bool) -> Result<(), String> {
    // Few accounts have it, and every new pod comes here.
    if !String::from_utf8_lossy(&account.bytes).contains(ANNOTATION) {
        return Ok(());
    }
    let (name, account, spec) = (&account.key.name, account.to_value(), &pod["spec"]);
    let setting = text(&account["metadata"]["annotations"][ANNOTATION]);
    if !matches!(setting, "1" | "t" | "T" | "true" | "True" | "TRUE") {
        return Ok(());
    }
    let lacks = |list: &str, secret: &Value| {
        !secret.is_null()
            && items(&account[list])
                .iter()
                .all(|one| one["name"] != *secret)
    };
    let check = |place: &str, secret: &Value| match lacks("secrets", secret) {
        true => Err(format!(
            "{place} secret.secretName={secret} is not allowed because service account {name} does not reference that secret"
        )),
        false => Ok(()),
    };
    let check_containers = |list: &str, role: &str| {
        items(&spec[list]).iter().try_for_each(|container| {
            let container_name = text(&container["name"]);
            for variable in items(&container["env"]) {
                let (variable, from) = (text(&variable["name"]), &variable["valueFrom"]);
                let place = format!("{role} {container_name} with envVar {variable} referencing");
                check(&place, &from["secretKeyRef"]["name"])?;
            }
            let place = format!("{role} {container_name} with envFrom referencing");
            let mut sources = items(&container["envFrom"]).iter();
            sources.try_for_each(|from| check(&place, &from["secretRef"]["name"]))
        })
    };
    if is_ephemeral {
        return check_containers("ephemeralContainers", "ephemeral container");
    }
    for volume in items(&spec["volumes"]) {
        check("volume with", &volume["secret"]["secretName"])?;
    }
    check_containers("initContainers", "init container")?;
    check_containers("containers", "container")?;
    let pull_secrets = items(&spec["imagePullSecrets"]).iter();
    let mut pull_secrets = pull_secrets.map(|one| &one["name"]).enumerate();
    match pull_secrets.find(|(_, secret)| lacks("imagePullSecrets", secret)) {
        Some((index, secret)) => Err(format!(
            "imagePullSecrets[{index}].name={secret} is not allowed because service account {name} does not reference that imagePullSecret"
        )),
        None => Ok(()),
    }
}
