//! NodeRestriction's rules for a TokenRequest: a node gets only tokens that are bound to its own pods, for audiences that they use.

use crate::filters::authorization;
use crate::request::RequestContext;
use crate::service_accounts::{ACCOUNTS, TokenSpec};
use encoding::go::go_quote;
use eventstore::{Key, View};
use serde_json::Value;
use types::access::Access;
use types::error::StatusError;
use types::json::{items, text};

pub(super) async fn check(
    call: &RequestContext,
    view: &View,
    spec: &TokenSpec,
) -> Result<(), StatusError> {
    let user = &call.user;
    let node = user.name.strip_prefix("system:node:");
    let Some(node) = node.filter(|_| user.is_in("system:nodes")) else {
        return Ok(());
    };
    let Some(audience) = unused_audience(node, view, spec)? else {
        return Ok(());
    };
    let access = Access {
        verb: "request-serviceaccounts-token-audience".to_owned(),
        version: "v1".to_owned(),
        namespace: spec.namespace.clone(),
        resource: audience.to_owned(),
        name: spec.account.clone(),
        ..Access::default()
    };
    let decision = authorization::decide(&call.api, user, &access).await;
    if decision.is_allowed() {
        return Ok(());
    }
    let why = format!(
        "audience {} not found in pod spec volume, {} is not authorized to request tokens for this audience",
        go_quote(audience),
        user.name
    );
    Err(StatusError::forbidden("", ACCOUNTS, &spec.account, &why))
}

/// The requested audience, if the pod does not use it. `""` stands for the API server's.
fn unused_audience<'a>(
    node: &str,
    view: &View,
    spec: &'a TokenSpec,
) -> Result<Option<&'a str>, StatusError> {
    let refuse = |why: &str| Err(StatusError::forbidden("", ACCOUNTS, &spec.account, why));
    let bound = spec.bound_to.as_ref();
    let bound =
        bound.filter(|it| it.api_version == "v1" && it.kind == "Pod" && !it.name.is_empty());
    let Some(bound) = bound else {
        return refuse("node requested token not bound to a pod");
    };
    if bound.uid.is_empty() {
        return refuse("node requested token with a pod binding without a uid");
    }
    let get = |resource: &str, namespace: &str, name: &str| {
        let object = view.get(&Key::new(resource, namespace, name));
        object.map_or(Value::Null, |object| object.to_value())
    };
    let pod = get("pods", &spec.namespace, &bound.name);
    if pod.is_null() {
        return Err(StatusError::not_found("", "pods", &bound.name));
    }
    if pod["metadata"]["uid"] != *bound.uid {
        return refuse(&format!(
            "the UID in the bound object reference ({}) does not match the UID in record. The object might have been deleted and then recreated",
            bound.uid
        ));
    }
    if pod["spec"]["nodeName"] != node {
        return refuse("node requested token bound to a pod scheduled on a different node");
    }
    let audience = match spec.audiences.as_slice() {
        [] => "",
        [one] => one.as_str(),
        _ => return refuse("node may only request 0 or 1 audiences"),
    };
    let is_wanted = |token: &Value| token.is_object() && text(&token["audience"]) == audience;
    let uses_audience = |volume: &Value| {
        let claim = match volume.get("ephemeral") {
            Some(_) => format!("{}-{}", bound.name, text(&volume["name"])),
            None => text(&volume["persistentVolumeClaim"]["claimName"]).to_owned(),
        };
        let claim = get("persistentvolumeclaims", &spec.namespace, &claim);
        let persistent = get("persistentvolumes", "", text(&claim["spec"]["volumeName"]));
        let csi = volume.get("csi").unwrap_or(&persistent["spec"]["csi"]);
        let driver = get("storage.k8s.io/csidrivers", "", text(&csi["driver"]));
        let sources = items(&volume["projected"]["sources"]).iter();
        let mut tokens = sources
            .map(|source| &source["serviceAccountToken"])
            .chain(items(&driver["spec"]["tokenRequests"]));
        tokens.any(is_wanted)
    };
    let is_used = items(&pod["spec"]["volumes"]).iter().any(uses_audience);
    Ok((!is_used).then_some(audience))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service_accounts::tests::{object, spec, view};
    use serde_json::json;

    #[test]
    fn a_nodes_token_request_must_be_for_its_own_pod() {
        let volumes = json!([
            {"projected": {"sources": [{"secret": {}}, {"serviceAccountToken": {"audience": "vault"}}]}},
            {"csi": {"driver": "disks"}},
        ]);
        let pod = json!({"spec": {"nodeName": "n1", "volumes": volumes}});
        let driver = json!({"spec": {"tokenRequests": [{"audience": "cloud"}]}});
        let view = view(&[
            object("pods/shop/web", 2, pod),
            object("storage.k8s.io/csidrivers//disks", 3, driver),
        ]);
        let own = Some(("Pod", "web", 2));
        for (node, bound, audiences, expected) in [
            ("n1", own, &["vault"][..], "Ok(None)"),
            ("n1", own, &["cloud"], "Ok(None)"),
            ("n1", own, &[], "Ok(Some(\"\"))"),
            ("n1", own, &["other"], "Ok(Some(\"other\"))"),
            ("n1", own, &["vault", "cloud"], "0 or 1 audiences"),
            ("n2", own, &["vault"], "on a different node"),
            ("n1", None, &[], "not bound to a pod"),
            ("n1", Some(("Node", "n1", 4)), &[], "not bound to a pod"),
            ("n1", Some(("Pod", "web", 0)), &[], "without a uid"),
            ("n1", Some(("Pod", "web", 9)), &[], "does not match"),
            ("n1", Some(("Pod", "absent", 2)), &[], "not found"),
        ] {
            let spec = spec(bound, audiences, 3_600);
            let found = unused_audience(node, &view, &spec).map_err(|error| error.message);
            assert!(format!("{found:?}").contains(expected), "{found:?}");
        }
    }
}
