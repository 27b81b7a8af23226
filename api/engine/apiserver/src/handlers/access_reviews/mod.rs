//! SubjectAccessReview with its local and self forms, and SelfSubjectRulesReview.

mod selectors;

use crate::authorizers::Authorizer;
use crate::authorizers::past;
use crate::errors;
use crate::filters::authorization;
use crate::registry::read_at::Moment;
use crate::request::{RequestContext, User};
use admission::node_access::node_name;
use admission::rbac::aggregate;
use serde_json::{Value, json};
use types::access::{Access, Decision, Rule};
use types::error::{FieldError, StatusError};
use types::json::{ensure_map, entries, items, text};

const GROUP: &str = "authorization.k8s.io";
const SELF: &str = "SelfSubjectAccessReview";
const LOCAL: &str = "LocalSubjectAccessReview";
/// A create clears these, so a review may have them.
const SYSTEM_FIELDS: [&str; 6] = [
    "uid",
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "selfLink",
    "managedFields",
];

/// The status of an access review. `namespace` is the path's, and is set in the object.
pub(super) async fn access(
    call: &RequestContext,
    kind: &str,
    namespace: &str,
    review: &mut Value,
    moment: Option<&Moment>,
) -> Result<Value, StatusError> {
    place(review, namespace)?;
    // No decision has conditions, so the client's choice among the kinds of decisions has no effect.
    ensure_map(&mut review["spec"]).shift_remove("authorizationOptions");

    let errors = validate(kind, review);
    if !errors.is_empty() {
        // Kubernetes names no kind here.
        return Err(StatusError::invalid(GROUP, "", "", errors));
    }
    let spec = &review["spec"];
    let user = match kind {
        SELF => call.user.clone(),
        _ => subject(spec),
    };
    let (asked, ignored) = asked(spec);
    let authorizers = call.api.security().authorizers.clone();
    // A review may leave out the group system:authenticated, and still must not be answered from the past.
    if !user.is_in("system:authenticated")
        && !authorization::decide_now(&call.api, &user, &asked).is_allowed()
    {
        let caught_up = authorizers.catch_up(call.replica()).await;
        caught_up.map_err(|why| errors::unavailable_for(&why))?;
    }
    let verdict = match moment {
        Some(moment) => Ok(past::decide(&authorizers.chain(), moment, &user, &asked)?),
        None => authorization::verdict(&call.api, &user, &asked).await,
    };
    let verdict = verdict.map_err(|why| errors::unavailable_for(&why))?;
    let mut status = json!({"allowed": verdict.decision.is_allowed()});
    if matches!(verdict.decision, Decision::Deny(_)) {
        status["denied"] = json!(true);
    }
    let (Decision::Allow(reason)
    | Decision::Deny(reason)
    | Decision::NoOpinion(reason)
    | Decision::Error(reason)
    | Decision::Unconfirmed(reason)) = verdict.decision;
    let errors = Vec::from_iter(verdict.error.into_iter().chain(ignored)).join("; ");
    for (field, value) in [("reason", reason), ("evaluationError", errors)] {
        if !value.is_empty() {
            status[field] = json!(value);
        }
    }
    Ok(status)
}

fn place(review: &mut Value, namespace: &str) -> Result<(), StatusError> {
    let metadata = ensure_map(&mut review["metadata"]);
    metadata.retain(|field, _| !SYSTEM_FIELDS.contains(&field.as_str()));
    let own = metadata.shift_remove("namespace").unwrap_or_default();
    if namespace.is_empty() {
        return Ok(());
    }
    metadata.insert("namespace".into(), json!(namespace));
    if ["", namespace].contains(&text(&own)) {
        Ok(())
    } else {
        Err(StatusError::bad_request(
            "the namespace of the provided object does not match the namespace sent on the request",
        ))
    }
}

fn validate(kind: &str, review: &Value) -> Vec<FieldError> {
    let (metadata, spec) = (&review["metadata"], &review["spec"]);
    let (resource, other) = (&spec["resourceAttributes"], &spec["nonResourceAttributes"]);
    // Kubernetes prints the names of its Go fields.
    let shown = json!({"Path": text(&other["path"]), "Verb": text(&other["verb"])});
    let mut errors = Vec::new();
    let invalid =
        |path: &str, value: &Value, why: &str| FieldError::invalid(path, value.clone(), why);
    if kind != SELF && text(&spec["user"]).is_empty() && items(&spec["groups"]).is_empty() {
        let why = "at least one of user or group must be specified";
        errors.push(invalid("spec.user", &json!(""), why));
    }
    selectors::validate(resource, &mut errors);
    if entries(metadata).any(|(field, value)| field != "namespace" && !value.is_null()) {
        let why = match kind {
            LOCAL => "must be empty except for namespace",
            _ => "must be empty",
        };
        errors.push(invalid("metadata", metadata, why));
    }
    let named = json!(text(&resource["namespace"]));
    if kind == LOCAL && !resource.is_null() && named != metadata["namespace"] {
        let why = "must match metadata.namespace";
        errors.push(invalid("spec.resourceAttributes.namespace", &named, why));
    }
    if kind == LOCAL && !other.is_null() {
        let why = "disallowed on this kind of request";
        errors.push(invalid("spec.nonResourceAttributes", &shown, why));
    }

    let members = "`resourceAttributes`, `nonResourceAttributes`";
    if resource.is_null() && other.is_null() {
        let why = format!("must specify one of: {members}");
        errors.push(FieldError::invalid("spec", "", why));
    }
    if !resource.is_null() && !other.is_null() {
        let both = "{resourceAttributes, nonResourceAttributes}";
        let why = format!("must specify exactly one of: {members}");
        errors.push(FieldError::invalid("spec", both, why));
    }
    errors
}

fn subject(spec: &Value) -> User {
    let texts = |list: &Value| Vec::from_iter(items(list).iter().map(|item| text(item).to_owned()));
    let extra = entries(&spec["extra"]).map(|(key, values)| (key.clone(), texts(values)));
    User {
        name: text(&spec["user"]).to_owned(),
        uid: text(&spec["uid"]).to_owned(),
        groups: texts(&spec["groups"]),
        extra: extra.collect(),
        ..User::default()
    }
}

/// With a note for each selector that was ignored.
fn asked(spec: &Value) -> (Access, Vec<String>) {
    let (resource, other) = (&spec["resourceAttributes"], &spec["nonResourceAttributes"]);
    let mut ignored = Vec::new();
    if resource.is_null() {
        let access = Access {
            verb: text(&other["verb"]).to_owned(),
            path: text(&other["path"]).to_owned(),
            ..Access::default()
        };
        return (access, ignored);
    }
    let field = |name: &str| text(&resource[name]).to_owned();
    let access = Access {
        verb: field("verb"),
        group: field("group"),
        version: Some(field("version"))
            .filter(|version| !version.is_empty())
            .unwrap_or("*".into()),
        namespace: field("namespace"),
        resource: field("resource"),
        subresource: field("subresource"),
        name: field("name"),
        field_selector: selectors::to_text(resource, selectors::FIELDS, &mut ignored),
        label_selector: selectors::to_text(resource, selectors::LABELS, &mut ignored),
        path: String::new(),
    };
    (access, ignored)
}

/// The status of a SelfSubjectRulesReview.
pub(super) async fn rules(
    call: &RequestContext,
    review: &mut Value,
    moment: Option<&Moment>,
) -> Result<Value, StatusError> {
    let spec = std::mem::replace(&mut review["spec"], json!({}));
    let namespace = text(&spec["namespace"]);
    if namespace.is_empty() {
        return Err(StatusError::bad_request("no namespace on request"));
    }
    let authorizers = call.api.security().authorizers.clone();
    let caught_up = authorizers.catch_up(call.replica()).await;
    caught_up.map_err(|why| errors::unavailable_for(&why))?;
    let (mut rules, mut errors, mut incomplete) = (Vec::new(), Vec::new(), false);
    for authorizer in &authorizers.chain().0 {
        let unresolved = match authorizer {
            Authorizer::Node => node_name(&call.user).map(|_| "node"),
            Authorizer::Webhook(_) => Some("webhook"),
            Authorizer::Rbac => {
                let held = match moment {
                    Some(moment) => {
                        past::policy(moment, namespace)?.rules_for(&call.user, namespace)
                    }
                    None => authorizers.rules(call.replica(), &call.user, namespace),
                };
                rules.extend(held.rules);
                errors.extend(held.errors);
                None
            }
            Authorizer::AlwaysAllow => {
                rules.extend(Rule::everything());
                None
            }
            Authorizer::AlwaysDeny | Authorizer::Fixed(_) => None,
        };
        incomplete |= unresolved.is_some();
        errors.extend(
            unresolved
                .map(|name| format!("{name} authorizer does not support user rule resolution")),
        );
    }
    let (resources, urls): (Vec<Rule>, _) =
        rules.into_iter().partition(|rule| rule.urls.is_empty());
    let mut status =
        json!({"resourceRules": resources, "nonResourceRules": urls, "incomplete": incomplete});
    if !errors.is_empty() {
        status["evaluationError"] = json!(aggregate(&errors));
    }
    Ok(status)
}
