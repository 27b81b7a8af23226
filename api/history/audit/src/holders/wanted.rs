//! The role or the right whose holders are asked for.

use apiserver::filters::own_routes::{self, administrator};
use apiserver::request::RequestContext;
use kinds::kind::Kind;
use serde_json::Value;
use types::access::{Access, Rule};
use types::error::StatusError;

const MAX_VERBS: usize = 32;
/// Rules name these, although no request does.
const AUTHORIZED_RESOURCES: [(&str, &str); 5] = [
    ("", "users"),
    ("", "groups"),
    ("authentication.k8s.io", "uids"),
    ("authentication.k8s.io", "userextras"),
    ("certificates.k8s.io", "signers"),
];
/// What a node's own API asks the authorizers for.
const NODE_SUBRESOURCES: [&str; 8] = [
    "checkpoint",
    "configz",
    "healthz",
    "log",
    "metrics",
    "pods",
    "proxy",
    "stats",
];

pub(super) enum Wanted {
    Role(String),
    /// Any one of them counts.
    Rights(Vec<Access>),
}

impl Wanted {
    /// With a warning if the right names something unknown, because only rules with a wildcard would then match it.
    pub fn of(call: &RequestContext) -> Result<(Self, Option<String>), StatusError> {
        let query = &call.query;
        match ["role", "verb", "resource"].map(|name| query.text(name)) {
            ["", "", ""] => Ok((Self::Rights(vec![administrator()]), None)),
            [role, "", ""] => Ok((Self::Role(role.to_owned()), None)),
            ["", verbs, resource] if !verbs.is_empty() && !resource.is_empty() => {
                let (on, warning) = target(call, resource, query.text("subresource"));
                let rights = Vec::from_iter(verbs.split(',').map(|verb| Access {
                    verb: verb.to_owned(),
                    ..on.clone()
                }));
                if rights.len() > MAX_VERBS {
                    let message = format!("give at most {MAX_VERBS} verbs");
                    return Err(StatusError::bad_request(message));
                }
                Ok((Self::Rights(rights), warning))
            }
            _ => Err(StatusError::bad_request(
                "give either a role, or a verb and a resource",
            )),
        }
    }

    pub fn is_given_by(&self, name: &str, role: &Value) -> bool {
        match self {
            _ if role.is_null() => false,
            Self::Role(wanted) => wanted == name,
            Self::Rights(rights) => {
                let rules = Rule::list_of(role).unwrap_or_default();
                // A right to some of the objects is a right too.
                let mut rules = rules.into_iter().map(|rule| Rule {
                    resource_names: Vec::new(),
                    ..rule
                });
                rules.any(|rule| rights.iter().any(|right| rule.allows(right)))
            }
        }
    }
}

/// The right without its verb, and the warning.
fn target(call: &RequestContext, resource: &str, subresource: &str) -> (Access, Option<String>) {
    let on = |group: &str, plural: &str| Access {
        subresource: subresource.to_owned(),
        ..Access::to("", group, plural, "", "")
    };
    let unknown = |what: String| {
        Some(format!(
            "{what}, so only the rules with this very name or a wildcard count; check its spelling"
        ))
    };

    let catalog = &call.catalog;
    if let Some(kind) = catalog.by_resource(resource).or(catalog.by_word(resource)) {
        let mut warning = None;
        if !is_known_subresource(kind, subresource) {
            warning = unknown(format!(
                "{} have no subresource {subresource:?}",
                kind.plural
            ));
        }
        return (on(&kind.group, &kind.plural), warning);
    }

    let (plural, group) = match resource.split_once('/') {
        Some((group, plural)) => (plural, group),
        None => resource.split_once('.').unwrap_or((resource, "")),
    };
    let mut authorized = AUTHORIZED_RESOURCES.iter();
    let is_named = |it: &&(&str, &str)| it.1 == plural && (group.is_empty() || it.0 == group);
    if let Some((group, plural)) = authorized.find(is_named) {
        return (on(group, plural), None);
    }
    if group == own_routes::GROUP || catalog.virtual_by_plural(group, "v1", plural).is_some() {
        return (on(group, plural), None);
    }
    let warning = unknown(format!("this cluster has no resource {resource:?}"));
    (on(group, plural), warning)
}

fn is_known_subresource(kind: &Kind, name: &str) -> bool {
    matches!(name, "" | "finalizers")
        || kind.subresources().iter().any(|own| own.name() == name)
        || (kind.resource() == "nodes" && NODE_SUBRESOURCES.contains(&name))
}
