//! The `Impersonate-*` headers, and the authorization that they need.
//!
//! The constrained modes of KEP-5284 are tried first: each needs `impersonate-on:MODE:VERB` for the request and `impersonate:MODE` for the
//! identity. Then the verb `impersonate` is tried, which holds for any request.

use super::authentication::with_default_group;
use super::authorization;
use super::front_proxy::{add_extra, values};
use crate::request::User;
use crate::state::ApiState;
use encoding::go::go_quote;
use http::HeaderMap;
use std::collections::BTreeMap;
use std::sync::PoisonError;
use types::access::{Access, Decision};
use types::error::StatusError;
use types::names;

const API_GROUP: &str = "authentication.k8s.io";
const NODE_NAME: &str = "authentication.kubernetes.io/node-name";
const ASSOCIATED_NODE: &str = "associated-node";
/// From this many groups or extra values on, a constrained mode first asks for all of them at once.
const MANY: usize = 4;
/// Users whose last mode is remembered.
const MAX_REMEMBERED: usize = 10_000;

/// The user that the headers ask for, if any.
pub(super) fn requested(headers: &HeaderMap) -> Result<Option<User>, StatusError> {
    let mut names = headers.keys();
    if !names.any(|name| name.as_str().starts_with("impersonate-")) {
        return Ok(None);
    }
    let first = |name| values(headers, name).into_iter().next().unwrap_or_default();
    let mut user = User {
        name: first("impersonate-user"),
        uid: first("impersonate-uid"),
        groups: values(headers, "impersonate-group"),
        ..User::default()
    };
    add_extra(headers, "impersonate-extra-", &mut user.extra);
    match (user.name.is_empty(), has_only_name(&user)) {
        (false, _) => Ok(Some(user)),
        (true, true) => Ok(None),
        (true, false) => Err(StatusError::bad_request(format!(
            "requested {} without impersonating a user name",
            go_syntax(&user)
        ))),
    }
}

/// As Go's `%#v` prints a user.
fn go_syntax(user: &User) -> String {
    let literal = |items: Vec<String>| {
        if items.is_empty() {
            "(nil)".to_owned()
        } else {
            format!("{{{}}}", items.join(", "))
        }
    };
    let list = |texts: &[String]| literal(texts.iter().map(|text| go_quote(text)).collect());
    let extra = user.extra.iter();
    let extra = extra.map(|(key, values)| format!("{}:[]string{}", go_quote(key), list(values)));
    format!(
        "&user.DefaultInfo{{Name:\"\", UID:{}, Groups:[]string{}, Extra:map[string][]string{}}}",
        go_quote(&user.uid),
        list(&user.groups),
        literal(extra.collect())
    )
}

/// The impersonated user, with the verb of the constrained mode that allowed it.
pub(super) async fn authorize(
    api: &ApiState,
    real: &User,
    mut wanted: User,
    request: &Access,
) -> Result<(User, Option<String>), StatusError> {
    let mut first_error = None;
    for mode in modes(real, &wanted) {
        match constrained(api, real, &wanted, request, mode).await {
            Ok(()) => {
                remember(api, real, Some(false));
                if mode.ends_with("-node") {
                    wanted.groups = vec!["system:nodes".to_owned()];
                }
                return Ok((assume(real, wanted), Some(format!("impersonate:{mode}"))));
            }
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    let checks = Checks {
        api,
        real,
        mode: None,
    };
    match checks.identity(&wanted).await {
        Ok(()) => {
            remember(api, real, Some(true));
            Ok((assume(real, wanted), None))
        }
        // As in Kubernetes, the error is that of the mode that last worked for this user, or else of the first.
        Err(error) if remember(api, real, None) => Err(error),
        Err(error) => Err(first_error.unwrap_or(error)),
    }
}

/// `wanted` with its implied groups.
pub(super) fn assume(real: &User, mut wanted: User) -> User {
    if wanted.groups.is_empty()
        && let Some((namespace, _)) = service_account(&wanted.name)
    {
        wanted.groups = vec![
            "system:serviceaccounts".to_owned(),
            format!("system:serviceaccounts:{namespace}"),
        ];
    }
    wanted.impersonator = Some(real.name.clone());
    with_default_group(wanted)
}

/// Whether the user's last impersonation was unconstrained, after an update if one is given.
fn remember(api: &ApiState, real: &User, is_unconstrained: Option<bool>) -> bool {
    let memory = &api.security().authentication.memory;
    let users = memory.unconstrained_impersonators.lock();
    let mut users = users.unwrap_or_else(PoisonError::into_inner);
    match is_unconstrained {
        Some(true) => {
            if users.len() >= MAX_REMEMBERED {
                users.clear();
            }
            users.insert(real.name.clone());
        }
        Some(false) => drop(users.take(&real.name)),
        None => {}
    }
    users.contains(&real.name)
}

/// The constrained modes that can apply.
fn modes(real: &User, wanted: &User) -> &'static [&'static str] {
    let is_on = |node: &str| {
        let own = real.extra.get(NODE_NAME);
        service_account(&real.name).is_some() && own.is_some_and(|own| own == &[node])
    };
    match (node(&wanted.name), service_account(&wanted.name)) {
        (None, None) => &["user-info"],
        _ if !has_only_name(wanted) => &[],
        (Some(node), _) if is_on(node) => &[ASSOCIATED_NODE, "arbitrary-node"],
        (Some(_), _) => &["arbitrary-node"],
        (None, Some(_)) => &["serviceaccount"],
    }
}

async fn constrained(
    api: &ApiState,
    real: &User,
    wanted: &User,
    request: &Access,
    mode: &'static str,
) -> Result<(), StatusError> {
    let mut real = real.clone();
    if mode == ASSOCIATED_NODE {
        // The authorizers are asked about all nodes at once, and so do not see the extra values.
        let keys = Vec::from_iter(real.extra.into_keys());
        let key = "authentication.kubernetes.io/associated-node-keys".to_owned();
        real.extra = BTreeMap::from([(key, keys)]);
    }
    let on_request = Access {
        verb: format!("impersonate-on:{mode}:{}", request.verb),
        ..request.clone()
    };
    authorization::authorize(api, &real, &on_request).await?;
    let checks = Checks {
        api,
        real: &real,
        mode: Some(mode),
    };
    checks.identity(wanted).await
}

/// Authorizes each part of an identity, in one mode.
struct Checks<'a> {
    api: &'a ApiState,
    real: &'a User,
    /// None for the unconstrained verb.
    mode: Option<&'static str>,
}

impl Checks<'_> {
    async fn identity(&self, wanted: &User) -> Result<(), StatusError> {
        let name = match (node(&wanted.name), service_account(&wanted.name)) {
            _ if self.mode == Some(ASSOCIATED_NODE) => self.access("nodes", "*"),
            (Some(node), _) if self.mode.is_some() => self.access("nodes", node),
            (_, Some((namespace, name))) => Access {
                namespace: namespace.to_owned(),
                ..self.access("serviceaccounts", name)
            },
            _ => self.access("users", &wanted.name),
        };
        self.all(vec![name]).await?;
        if !wanted.uid.is_empty() {
            self.all(vec![self.access("uids", &wanted.uid)]).await?;
        }
        let is_restricted = |group: &&String| matches!(group.as_str(), "" | "system:masters");
        if let Some(group) = self.mode.and(wanted.groups.iter().find(is_restricted)) {
            let which = if group.is_empty() {
                "empty string"
            } else {
                group
            };
            let why = format!("impersonating the {which} group is not allowed");
            return Err(self.refuse(&self.access("groups", group), why));
        }
        let groups = wanted.groups.iter();
        self.all(groups.map(|group| self.access("groups", group)).collect())
            .await?;
        let mut extra = Vec::new();
        for (key, values) in &wanted.extra {
            if let Some(why) = self.mode.and_then(|_| extra_fault(key, values)) {
                return Err(self.refuse(&self.access("userextras", ""), why));
            }
            extra.extend(values.iter().map(|value| Access {
                subresource: key.clone(),
                ..self.access("userextras", value)
            }));
        }
        self.all(extra).await
    }

    /// `accesses` are to one resource.
    async fn all(&self, accesses: Vec<Access>) -> Result<(), StatusError> {
        if self.mode.is_some() && accesses.len() >= MANY {
            let mut any = self.access(&accesses[0].resource, "*");
            if any.resource == "userextras" {
                any.subresource = "*".to_owned();
            }
            let decision = authorization::decide(self.api, self.real, &any).await;
            if decision.is_allowed() {
                return Ok(());
            }
        }
        for access in &accesses {
            authorization::authorize(self.api, self.real, access).await?;
        }
        Ok(())
    }

    fn access(&self, resource: &str, name: &str) -> Access {
        let verb = self.mode.map(|mode| format!("impersonate:{mode}"));
        let is_core = verb.is_none() && !matches!(resource, "uids" | "userextras");
        let (verb, group) = (
            verb.as_deref().unwrap_or("impersonate"),
            if is_core { "" } else { API_GROUP },
        );
        Access {
            version: "v1".to_owned(),
            ..Access::to(verb, group, resource, "", name)
        }
    }

    fn refuse(&self, access: &Access, why: String) -> StatusError {
        authorization::forbidden(self.real, access, &Decision::Deny(why))
    }
}

fn extra_fault(key: &str, values: &[String]) -> Option<String> {
    let what = if key.is_empty() {
        "the empty string key in extra is not allowed".to_owned()
    } else if let Some(why) = names::domain_prefixed_path(key).first() {
        let key = go_quote(key);
        format!("an invalid key in extra is not allowed: extra.key: Invalid value: {key}: {why}")
    } else if key != key.to_lowercase() {
        let key = go_quote(key);
        format!("a non-lowercase key in extra is not allowed: {key}")
    } else if values.iter().any(String::is_empty) {
        "the empty string value in extra is not allowed".to_owned()
    } else {
        return None;
    };
    Some(format!("impersonating {what}"))
}

fn has_only_name(user: &User) -> bool {
    user.uid.is_empty() && user.groups.is_empty() && user.extra.is_empty()
}

fn node(user: &str) -> Option<&str> {
    let name = user.strip_prefix("system:node:")?;
    names::subdomain(name).is_empty().then_some(name)
}

/// The namespace and the name.
fn service_account(user: &str) -> Option<(&str, &str)> {
    let rest = user.strip_prefix("system:serviceaccount:")?;
    rest.split_once(':').filter(|(namespace, name)| {
        names::label(namespace).is_empty() && names::subdomain(name).is_empty()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_pod_on_a_node_is_associated_with_it() {
        let user = |name: &str, node: &str| User {
            name: name.to_owned(),
            extra: BTreeMap::from([(NODE_NAME.to_owned(), vec![node.to_owned()])]),
            ..User::default()
        };
        let wanted = User {
            name: "system:node:a".to_owned(),
            ..User::default()
        };
        for (real, expected) in [
            (user("system:serviceaccount:ns:agent", "a"), ASSOCIATED_NODE),
            (
                user("system:serviceaccount:ns:agent", "b"),
                "arbitrary-node",
            ),
            (user("ann", "a"), "arbitrary-node"),
        ] {
            assert_eq!(modes(&real, &wanted)[0], expected);
        }
    }
}
