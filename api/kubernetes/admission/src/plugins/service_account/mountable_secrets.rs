//! An account with the annotation `kubernetes.io/enforce-mountable-secrets` limits its pods to the Secrets that it lists.

use eventstore::Object;
use serde_json::Value;
use types::json::{items, text};
use types::pod::references::{self, ContainerKind, Place, SECRETS};

const ANNOTATION: &str = "kubernetes.io/enforce-mountable-secrets";

/// For a new pod, or for one that gets an ephemeral container.
pub(super) fn check(account: &Object, pod: &Value, is_ephemeral: bool) -> Result<(), String> {
    // Few accounts have it, and every new pod comes here.
    if !String::from_utf8_lossy(&account.bytes).contains(ANNOTATION) {
        return Ok(());
    }
    let (name, account) = (&account.key.name, account.to_value());
    let setting = text(&account["metadata"]["annotations"][ANNOTATION]);
    if !matches!(setting, "1" | "t" | "T" | "true" | "True" | "TRUE") {
        return Ok(());
    }
    for (secret, place) in references::all(pod, text(&pod["metadata"]["name"])) {
        let in_ephemeral =
            matches!(place, Place::Environment { kind, .. } if kind == ContainerKind::Ephemeral);
        let is_checked = secret.resource == SECRETS && in_ephemeral == is_ephemeral;
        let Some(field) = describe(place).filter(|_| is_checked) else {
            continue;
        };
        let (list, noun) = match place {
            Place::ImagePullSecret(_) => ("imagePullSecrets", "imagePullSecret"),
            _ => ("secrets", "secret"),
        };
        let secret = Value::from(secret.name.as_str());
        if items(&account[list])
            .iter()
            .all(|one| one["name"] != secret)
        {
            return Err(format!(
                "{field}={secret} is not allowed because service account {name} does not reference that {noun}"
            ));
        }
    }
    Ok(())
}

/// The place in Kubernetes' words. None for the places that Kubernetes does not restrict.
fn describe(place: Place<'_>) -> Option<String> {
    Some(match place {
        Place::Volume => "volume with secret.secretName".to_owned(),
        Place::Environment {
            kind,
            container,
            variable,
        } => {
            let kind = match kind {
                ContainerKind::Init => "init container",
                ContainerKind::Regular => "container",
                ContainerKind::Ephemeral => "ephemeral container",
            };
            let source = variable.map_or("envFrom".to_owned(), |name| format!("envVar {name}"));
            format!("{kind} {container} with {source} referencing secret.secretName")
        }
        Place::ImagePullSecret(index) => format!("imagePullSecrets[{index}].name"),
        Place::Projection | Place::VolumeCredentials | Place::Pod => return None,
    })
}
