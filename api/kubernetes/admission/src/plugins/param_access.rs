//! The author of an admission policy or a binding must be allowed to read its params, because a policy's messages can show them.

use crate::dynamic::{
    MUTATING_BINDINGS, MUTATING_POLICIES, RESOURCES, VALIDATING_BINDINGS, VALIDATING_POLICIES,
};
use crate::{Attributes, Effects, Overlay, Plugin, Verb};
use eventstore::Key;
use kinds::catalog::Catalog;
use kinds::kind::{Checked, split_group};
use serde_json::Value;
use types::access::{Access, Decision, Requester, User};
use types::definition::DEFINITIONS;
use types::error::{FieldError, StatusError};
use types::json::text;

pub(super) struct ParamAccess;

impl Plugin for ParamAccess {
    fn handles(&self, request: &Attributes) -> bool {
        request.verb != Verb::Delete && RESOURCES.contains(&&*request.key.resource)
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        cluster: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        let (spec, old) = (
            &object["spec"],
            &request.old.unwrap_or(&Value::Null)["spec"],
        );
        let policies = match &*request.key.resource {
            VALIDATING_BINDINGS => Some(VALIDATING_POLICIES),
            MUTATING_BINDINGS => Some(MUTATING_POLICIES),
            _ => None,
        };
        let field = policies.map_or("paramKind", |_| "paramRef");
        let is_new = spec[field] != old[field] || spec["policyName"] != old["policyName"];
        let Some(requester) = request
            .requester
            .filter(|_| is_new && !spec[field].is_null())
        else {
            return Ok(());
        };
        let checked = match policies {
            Some(policies) => check_binding(requester, spec, policies, cluster),
            None => check_policy(requester, &spec[field], cluster),
        };
        checked.map_err(|why| {
            let (kind, error) = (
                request.kind,
                FieldError::forbidden(format!("spec.{field}"), why),
            );
            StatusError::invalid(&kind.group, &kind.kind, &request.key.name, [error])
        })
    }
}

fn check_policy(requester: &dyn Requester, kind: &Value, cluster: &Overlay) -> Result<(), String> {
    let access = Access {
        verb: "get".to_owned(),
        namespace: "*".to_owned(),
        name: "*".to_owned(),
        ..resource_of(kind, cluster)
    };
    match requester.decide(requester.user(), &access) {
        Decision::Allow(_) => Ok(()),
        Decision::Error(error) | Decision::Unconfirmed(error) => Err(error),
        Decision::Deny(_) | Decision::NoOpinion(_) => Err(format!(
            "user {} must have \"get\" permission on all objects of the referenced paramKind (kind={}, apiVersion={})",
            go_user(requester.user()),
            text(&kind["kind"]),
            text(&kind["apiVersion"])
        )),
    }
}

fn check_binding(
    requester: &dyn Requester,
    spec: &Value,
    policies: &str,
    cluster: &Overlay,
) -> Result<(), String> {
    let (reference, policy_name) = (&spec["paramRef"], text(&spec["policyName"]));
    let policy = cluster.get(&Key::new(policies, "", policy_name));
    let kind = policy.map(|policy| policy.to_value()["spec"]["paramKind"].take());
    let name = text(&reference["name"]);
    let verb = if name.is_empty() { "list" } else { "get" };
    let access = Access {
        verb: verb.to_owned(),
        namespace: text(&reference["namespace"]).to_owned(),
        name: name.to_owned(),
        ..resource_of(kind.as_ref().unwrap_or(&Value::Null), cluster)
    };
    let lacks = format!(
        "user {} does not have {verb:?} permission",
        go_user(requester.user())
    );
    let unknown = match (requester.decide(requester.user(), &access), kind) {
        (Decision::Allow(_), _) => return Ok(()),
        (Decision::Error(error) | Decision::Unconfirmed(error), _) => {
            return Err(format!("failed to authorize request: {error}"));
        }
        (_, None) => format!("get policy {policy_name}"),
        (_, Some(kind)) if !kind.is_null() && access.resource == "*" => {
            let (version, kind) = (text(&kind["apiVersion"]), text(&kind["kind"]));
            format!("resolve paramKind &{{{version} {kind}}}")
        }
        (_, Some(_)) => return Err(format!("{lacks} on the object referenced by paramRef")),
    };
    Err(format!(
        "unable to {unknown} to determine minimum required permissions and {lacks} for all groups, versions and resources"
    ))
}

/// The group, version and resource of a `paramKind`, with a wildcard for whatever is not known yet.
fn resource_of(param_kind: &Value, cluster: &Overlay) -> Access {
    let api_version = param_kind["apiVersion"].as_str().unwrap_or("*/*");
    let ((group, version), kind) = (split_group(api_version), text(&param_kind["kind"]));
    let catalog = Catalog::builtin();
    let builtin = catalog.by_kind(api_version, kind);
    let plural = builtin.map(|kind| kind.plural.clone()).or_else(|| {
        cluster.list(DEFINITIONS, "").find_map(|definition| {
            let (plural, own_group) = definition.key.name.split_once('.')?;
            // Two definitions may ask for one kind, and only one of them gets it.
            let has_kind = || definition.to_value()["status"]["acceptedNames"]["kind"] == kind;
            (own_group == group && has_kind()).then(|| plural.to_owned())
        })
    });
    Access {
        group: group.to_owned(),
        version: version.to_owned(),
        resource: plural.unwrap_or_else(|| "*".to_owned()),
        ..Access::default()
    }
}

/// As Go prints it, without the extra fields.
fn go_user(user: &User) -> String {
    let (name, uid, groups) = (&user.name, &user.uid, user.groups.join(" "));
    format!("&{{{name} {uid} [{groups}] map[]}}")
}
