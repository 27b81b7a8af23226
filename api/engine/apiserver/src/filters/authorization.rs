//! Asks the authorizers whether a user may do something, and words the refusal as Kubernetes does.
//!
//! The agents' and the servers' gRPC paths never come here: their services check their own certificates.

use crate::authorizers::Verdict;
use crate::errors;
use crate::request::User;
use crate::request::request_info::RequestInfo;
use crate::state::ApiState;
use encoding::go::go_quote;
use kinds::selector::FieldSelector;
use types::access::{Access, Decision};
use types::error::StatusError;
use types::names;

pub(crate) use crate::authorizers::is_master;

const UNANSWERED: &str = "the authorization webhook has not been asked yet";

/// What a request asks to do.
pub(crate) fn access_of(info: &RequestInfo) -> Access {
    let Some(resource) = &info.resource else {
        let verb = match info.verb {
            "create" => "post",
            "update" => "put",
            other => other,
        };
        return Access {
            verb: verb.to_owned(),
            path: info.path.clone(),
            ..Access::default()
        };
    };
    let verb = match info.verb {
        "head" => "get",
        "options" | "other" => "",
        other => other,
    };
    let name = match verb {
        "list" | "watch" if resource.name.is_empty() => selected_name(&resource.field_selector),
        _ => resource.name.clone(),
    };
    Access {
        verb: verb.to_owned(),
        group: resource.group.clone(),
        version: resource.version.clone(),
        namespace: resource.namespace.clone(),
        resource: resource.resource.clone(),
        subresource: resource.subresource.clone(),
        name,
        field_selector: resource.field_selector.clone(),
        label_selector: resource.label_selector.clone(),
        path: String::new(),
    }
}

/// A list or watch of one name needs only the right to that name.
fn selected_name(selector: &str) -> String {
    let selector = FieldSelector::parse(selector).unwrap_or_default();
    let name = selector.exact("metadata.name");
    let name = name.filter(|name| names::path_segment(name, false).is_empty());
    name.unwrap_or_default().to_owned()
}

/// Asks every authorizer. A refusal of an authenticated user waits for a read index, so that it is never due to this server's lag.
pub async fn decide(api: &ApiState, user: &User, asked: &Access) -> Decision {
    verdict(api, user, asked)
        .await
        .map_or_else(Decision::Unconfirmed, Verdict::into_decision)
}

pub(crate) async fn verdict(
    api: &ApiState,
    user: &User,
    asked: &Access,
) -> Result<Verdict, String> {
    let verdict = api
        .security()
        .authorizers
        .decide(api.replica(), user, asked)
        .await;
    verdict.map_err(|why| format!("failed to confirm the user's rights with the leader: {why}"))
}

/// As `decide`, with no read index: for a caller that has taken a linearizable view during this request.
pub async fn decide_confirmed(api: &ApiState, user: &User, asked: &Access) -> Decision {
    let authorizers = api.security().authorizers.clone();
    (authorizers.decide_locally(api.replica(), user, asked).await).into_decision()
}

/// Decides without waiting, on this server's state and the webhooks' caches. A question that needs a call is an `Error`.
pub fn decide_now(api: &ApiState, user: &User, asked: &Access) -> Decision {
    let verdict = api
        .security()
        .authorizers
        .decide_now(api.replica(), user, asked);
    verdict.map_or_else(unanswered, Verdict::into_decision)
}

pub(super) fn unanswered() -> Decision {
    Decision::Error(UNANSWERED.to_owned())
}

/// Fails with the error of `forbidden` unless the request is allowed.
pub async fn authorize(api: &ApiState, user: &User, asked: &Access) -> Result<(), StatusError> {
    require(user, asked, &decide(api, user, asked).await)
}

/// As `authorize`, by `decide_confirmed`.
pub async fn authorize_confirmed(
    api: &ApiState,
    user: &User,
    asked: &Access,
) -> Result<(), StatusError> {
    require(user, asked, &decide_confirmed(api, user, asked).await)
}

fn require(user: &User, asked: &Access, decision: &Decision) -> Result<(), StatusError> {
    if decision.is_allowed() {
        Ok(())
    } else {
        Err(forbidden(user, asked, decision))
    }
}

/// The response to a request that was not allowed: 403, or 500 if an authorizer failed, or 503 if there is no leader.
pub fn forbidden(user: &User, asked: &Access, decision: &Decision) -> StatusError {
    let reason = match decision {
        Decision::Unconfirmed(why) => return errors::unavailable_for(why),
        Decision::Error(why) => return StatusError::internal(why),
        Decision::Allow(reason) | Decision::Deny(reason) | Decision::NoOpinion(reason) => reason,
    };
    let text = format!(
        "User {} cannot {} {}",
        go_quote(&user.name),
        asked.verb,
        describe(asked)
    );
    let mut text = text
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;");
    if !reason.is_empty() {
        text += &format!(": {reason}");
    }
    StatusError::forbidden(&asked.group, &asked.resource, &asked.name, &text)
}

pub(super) fn describe(asked: &Access) -> String {
    if !asked.path.is_empty() {
        return format!("path {}", go_quote(&asked.path));
    }
    let resource = match asked.subresource.as_str() {
        "" => asked.resource.clone(),
        subresource => format!("{}/{subresource}", asked.resource),
    };
    let scope = match asked.namespace.as_str() {
        "" => "at the cluster scope".to_owned(),
        namespace => format!("in the namespace {}", go_quote(namespace)),
    };
    let (resource, group) = (go_quote(&resource), go_quote(&asked.group));
    format!("resource {resource} in API group {group} {scope}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Query;
    use http::Method;

    #[test]
    fn a_refusal_names_what_the_request_asked_for() {
        let ann = User {
            name: "ann".into(),
            ..User::default()
        };
        for (request, expected) in [
            (
                "POST /metrics",
                r#"forbidden: User "ann" cannot post path "/metrics""#,
            ),
            (
                "GET /%3Cb%3E",
                r#"forbidden: User "ann" cannot get path "/&lt;b&gt;""#,
            ),
            (
                "GET /at/5/api/v1/nodes",
                r#"nodes is forbidden: User "ann" cannot list resource "nodes" in API group "" at the cluster scope"#,
            ),
            (
                "GET /api/v1/namespaces/n/pods?watch=1&fieldSelector=metadata.name%3Dp",
                r#"pods "p" is forbidden: User "ann" cannot watch resource "pods" in API group "" in the namespace "n""#,
            ),
            (
                "DELETE /api/v1/namespaces/n/pods?fieldSelector=metadata.name%3Dp",
                r#"pods is forbidden: User "ann" cannot deletecollection resource "pods" in API group "" in the namespace "n""#,
            ),
            (
                "HEAD /apis/apps/v1/namespaces/n/deployments/d/scale",
                r#"deployments.apps "d" is forbidden: User "ann" cannot get resource "deployments/scale" in API group "apps" in the namespace "n""#,
            ),
            (
                "GET /api/v1/namespaces/n",
                r#"namespaces "n" is forbidden: User "ann" cannot get resource "namespaces" in API group "" in the namespace "n""#,
            ),
        ] {
            let (method, url) = request.split_once(' ').unwrap();
            let (path, query) = url.split_once('?').unwrap_or((url, ""));
            let method = Method::from_bytes(method.as_bytes()).unwrap();
            let asked = access_of(&RequestInfo::read(&method, path, &Query::parse(query)));
            let refusal = forbidden(&ann, &asked, &Decision::NoOpinion(String::new()));
            assert_eq!(refusal.message, expected, "{request}");
        }
    }

    #[test]
    fn the_status_follows_the_decision_and_not_its_text() {
        let decisions = [Decision::Deny, Decision::Error, Decision::Unconfirmed];
        let codes = decisions.map(|decision| {
            forbidden(
                &User::default(),
                &Access::default(),
                &decision("why".into()),
            )
            .code
        });
        assert_eq!(codes, [403, 500, 503]);
    }
}
