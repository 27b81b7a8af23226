//! Approves a node's client certificate if an access review allows its requester `selfnodeclient` or `nodeclient`.

use super::policy::{self, Signer};
use apiserver::ApiState;
use apiserver::filters::authorization;
use serde_json::Value;
use types::access::{Access, User};
use types::json::{entries, items, text};

const SELF_NODE_CLIENT: (&str, &str) = (
    "certificatesigningrequests/selfnodeclient",
    "Auto approving self kubelet client certificate after SubjectAccessReview.",
);
const NODE_CLIENT: (&str, &str) = (
    "certificatesigningrequests/nodeclient",
    "Auto approving kubelet client certificate after SubjectAccessReview.",
);

/// The message of the approval; None leaves the request pending.
pub(super) async fn review(api: &ApiState, spec: &Value) -> Option<&'static str> {
    let user = requester(spec);
    for (resource, message) in rights(spec) {
        let access = Access {
            version: "*".to_owned(),
            ..Access::to("create", "certificates.k8s.io", resource, "", "")
        };
        let decision = authorization::decide(api, &user, &access).await;
        if decision.is_allowed() {
            return Some(message);
        }
    }
    None
}

/// The subresources of which any one approves the request, each with its message.
pub(super) fn rights(spec: &Value) -> Vec<(&'static str, &'static str)> {
    if Signer::of(spec) != Some(Signer::NodeClient) || Signer::NodeClient.validate(spec).is_err() {
        return Vec::new();
    }
    if policy::common_name(spec).is_some_and(|name| spec["username"] == name) {
        vec![SELF_NODE_CLIENT, NODE_CLIENT]
    } else {
        vec![NODE_CLIENT]
    }
}

fn requester(spec: &Value) -> User {
    let strings = |list: &Value| items(list).iter().map(|it| text(it).to_owned()).collect();
    let extra = entries(&spec["extra"]).map(|(key, values)| (key.clone(), strings(values)));
    User {
        name: text(&spec["username"]).to_owned(),
        uid: text(&spec["uid"]).to_owned(),
        groups: strings(&spec["groups"]),
        extra: extra.collect(),
        ..User::default()
    }
}
