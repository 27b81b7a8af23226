//! Serves `IssueToken` and `ListTokenKeys`. An agent gets only the tokens that the pods of its node project, or their CSI drivers ask for.

use super::AgentIdentity;
use admission::write::Origin;
use agent_protocol::proto::{Token, TokenKeys, TokenRequest};
use apiserver::registry::{Registry, Unstored, WEBHOOKS_TIMEOUT};
use apiserver::service_accounts::{BoundObject, ServiceAccounts, TokenSpec, keys};
use eventstore::{Actor, Key};
use kinds::kind::Subresource;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;
use tonic::Status;
use types::error::StatusError;
use types::json::{items, text};

const TIMEOUT: Duration = Duration::from_secs(10);
/// Of a source that names no lifetime.
const DEFAULT_S: i64 = 3_600;

pub(super) async fn issue(
    accounts: &ServiceAccounts,
    identity: &AgentIdentity,
    request: &TokenRequest,
) -> Result<Token, Status> {
    let node = node_of(identity)?;
    let deadline = Instant::now() + TIMEOUT;
    let view = accounts.registry().replica().linearizable(deadline).await;
    let view = view.map_err(|error| Status::unavailable(error.to_string()))?;
    let key = Key::new("pods", request.namespace.as_str(), request.pod.as_str());
    let pod = view.get(&key).map_or(Value::Null, |pod| pod.to_value());
    let of_drivers = super::storage::token_requests(&view, &pod);
    let mut spec =
        token_spec(node, &pod, &of_drivers, request).map_err(Status::permission_denied)?;
    admit(accounts.registry(), node, &mut spec)
        .await
        .map_err(status)?;
    let issued = accounts.issue(&view, &spec, Instant::now() + TIMEOUT).await;
    let issued = issued.map_err(status)?;
    let account = Key::new(
        "serviceaccounts",
        spec.namespace.as_str(),
        spec.account.as_str(),
    );
    accounts.registry().access_log().record(
        &apiserver::access_log::node(node),
        protocol::AccessVerb::Issue,
        &account,
        "token for a pod",
    );
    Ok(Token {
        token: issued.token,
        key_id: issued.key_id,
        clock_step: view.settings.calendar.last_step(),
        expiration_seconds: issued.expiration_s,
    })
}

/// Shows policies and webhooks the TokenRequest that a kubelet would send. They may change its audiences and its lifetime.
async fn admit(registry: &Registry, node: &str, spec: &mut TokenSpec) -> Result<(), StatusError> {
    let actor = Actor::Agent {
        node: node.into(),
        epoch: 0,
    };
    if !registry
        .environment(Origin::Agent, &actor)
        .dynamic
        .is_active()
    {
        return Ok(());
    }
    let catalog = registry.catalogs().base();
    let kind = catalog
        .by_resource("serviceaccounts")
        .ok_or_else(StatusError::no_such_path)?;
    let pod = spec.bound_to.as_ref().map(|pod| json!({"kind": pod.kind, "apiVersion": pod.api_version, "name": pod.name, "uid": pod.uid}));
    let mut asked = json!({
        "kind": "TokenRequest", "apiVersion": "authentication.k8s.io/v1", "metadata": {"namespace": spec.namespace},
        "spec": {"audiences": spec.audiences, "expirationSeconds": spec.expiration_s, "boundObjectRef": pod},
    });
    let key = Key::new(
        "serviceaccounts",
        spec.namespace.as_str(),
        spec.account.as_str(),
    );
    let request = Unstored {
        kind,
        key: &key,
        subresource: Subresource::Token,
        options: Default::default(),
        actor: &actor,
        requester: None,
        dry_run: false,
        deadline: Instant::now() + WEBHOOKS_TIMEOUT,
    };
    registry.admit_unstored(request, &mut asked).await?;
    let admitted = &asked["spec"];
    let expiration_s = admitted["expirationSeconds"].as_i64().unwrap_or(DEFAULT_S);
    if admitted["boundObjectRef"] != json!(pod) || !(600..=1 << 32).contains(&expiration_s) {
        let why = "admission may not change the boundObjectRef of a pod's token, or give it an invalid lifetime";
        return Err(StatusError::internal(why));
    }
    let audiences = items(&admitted["audiences"]).iter();
    spec.audiences = audiences
        .map(|audience| text(audience).to_owned())
        .collect();
    spec.expiration_s = expiration_s;
    Ok(())
}

pub(super) fn list_keys(
    accounts: &ServiceAccounts,
    identity: &AgentIdentity,
) -> Result<TokenKeys, Status> {
    node_of(identity)?;
    let view = accounts.registry().replica().view();
    let objects = view.list(keys::RESOURCE, None);
    let ids = objects.map(|object| object.key.name.to_string()).collect();
    let clock_step = view.settings.calendar.last_step();
    Ok(TokenKeys { ids, clock_step })
}

fn node_of(identity: &AgentIdentity) -> Result<&str, Status> {
    let refusal = || Status::permission_denied("the certificate does not belong to a node");
    identity.node().ok_or_else(refusal)
}

fn status(error: StatusError) -> Status {
    match error.code {
        429 | 500.. => Status::unavailable(error.message),
        _ => Status::failed_precondition(error.message),
    }
}

fn token_spec(
    node: &str,
    pod: &Value,
    of_drivers: &[Value],
    request: &TokenRequest,
) -> Result<TokenSpec, &'static str> {
    if pod["spec"]["nodeName"] != node || pod["metadata"]["uid"] != *request.uid {
        return Err("this node has no such pod");
    }
    let volumes = items(&pod["spec"]["volumes"]).iter();
    let sources = volumes.flat_map(|volume| items(&volume["projected"]["sources"]));
    let projected = sources.filter_map(|source| source.get("serviceAccountToken"));
    let mut tokens = projected.chain(of_drivers);
    let is_asked = |token: &Value| {
        let expiration_s = token["expirationSeconds"].as_i64().unwrap_or(DEFAULT_S);
        text(&token["audience"]) == request.audience && expiration_s == request.expiration_seconds
    };
    if !tokens.any(is_asked) {
        return Err("the pod projects no token with this audience and lifetime");
    }
    let audience = Some(request.audience.clone());
    Ok(TokenSpec {
        namespace: request.namespace.clone(),
        account: text(&pod["spec"]["serviceAccountName"]).to_owned(),
        audiences: Vec::from_iter(audience.filter(|audience| !audience.is_empty())),
        expiration_s: request.expiration_seconds,
        bound_to: Some(BoundObject {
            api_version: "v1".to_owned(),
            kind: "Pod".to_owned(),
            name: request.pod.clone(),
            uid: request.uid.clone(),
        }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_gets_only_what_its_pods_project() {
        let sources = json!([
            {"configMap": {"name": "a"}},
            {"serviceAccountToken": {"audience": "vault", "expirationSeconds": 600}},
        ]);
        let spec = json!({"nodeName": "n1", "serviceAccountName": "robot", "volumes": [{"projected": {"sources": sources}}]});
        let pod = json!({"metadata": {"uid": "u"}, "spec": spec});
        for (node, pod, uid, audience, seconds, is_granted) in [
            ("n1", &pod, "u", "vault", 600, true),
            ("n1", &pod, "u", "driver", 3_600, true),
            ("n2", &pod, "u", "vault", 600, false),
            ("n1", &Value::Null, "", "vault", 600, false),
            ("n1", &pod, "", "vault", 600, false),
            ("n1", &pod, "u", "", 3_600, false),
            ("n1", &pod, "u", "other", 600, false),
            ("n1", &pod, "u", "vault", 86_400, false),
        ] {
            let request = TokenRequest {
                uid: uid.to_owned(),
                audience: audience.to_owned(),
                expiration_seconds: seconds,
                ..TokenRequest::default()
            };
            let of_drivers = [json!({"audience": "driver"})];
            let account = token_spec(node, pod, &of_drivers, &request).map(|spec| spec.account);
            let expected = is_granted.then_some("robot");
            assert_eq!(account.ok().as_deref(), expected, "{node} {request:?}");
        }
    }
}
