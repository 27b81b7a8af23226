//! A node may request only the certificates that its own pods project, and must name the pod, its account and itself truthfully.

use eventstore::Key;
use serde_json::{Value, json};
use types::certificates::projected;
use types::json::{entries, text};
use types::pod::MIRROR_ANNOTATION;

/// Reads an object; null if it does not exist.
type Get<'a> = &'a dyn Fn(&Key) -> Value;

/// The fields of a PodCertificateRequest's spec that its signer relies on.
pub fn identity(node: &str, pod: &Value, get: Get) -> Result<Value, String> {
    let (metadata, account) = (&pod["metadata"], text(&pod["spec"]["serviceAccountName"]));
    if pod["spec"]["nodeName"] != node || metadata["annotations"].get(MIRROR_ANNOTATION).is_some() {
        return Err("this node has no such pod, or it is a mirror pod".to_owned());
    }
    let uid = |key: Key| {
        get(&key)["metadata"]
            .get("uid")
            .cloned()
            .ok_or_else(|| format!("{key} does not exist"))
    };
    Ok(json!({
        "podName": metadata["name"], "podUID": metadata["uid"], "nodeName": node, "nodeUID": uid(Key::node_object(node))?,
        "serviceAccountName": account, "serviceAccountUID": uid(Key::new("serviceaccounts", text(&metadata["namespace"]), account))?,
    }))
}

pub(super) fn check(node: &str, namespace: &str, spec: &Value, get: Get) -> Result<(), String> {
    let pod = get(&Key::new("pods", namespace, text(&spec["podName"])));
    if let Some((field, value)) =
        entries(&identity(node, &pod, get)?).find(|(field, value)| spec[field] != **value)
    {
        return Err(format!("spec.{field} must be {value}"));
    }
    if projected(&pod, "podCertificate").any(|(_, it)| it["signerName"] == spec["signerName"]) {
        Ok(())
    } else {
        Err("the pod projects no certificate of this signer".to_owned())
    }
}
