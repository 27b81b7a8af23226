//! Kubernetes' authorizer library: each call adds to a check, and `check` asks the server's authorizers.

use crate::access_check::{Check, Stage};
use crate::budget::{Budget, UNIT};
use crate::error::{Error, failed};
use crate::value::{Outcome, Value};
use std::rc::Rc;
use types::access::{Decision, User};
use types::names;

pub(super) const SIGNATURES: &[&str] = &[
    "path(self kubernetes.authorization.Authorizer, string) -> kubernetes.authorization.PathCheck",
    "group(self kubernetes.authorization.Authorizer, string) -> kubernetes.authorization.GroupCheck",
    "serviceAccount(self T, string, string) -> T for kubernetes.authorization.Authorizer",
    "resource(self kubernetes.authorization.GroupCheck, string) -> kubernetes.authorization.ResourceCheck",
    "subresource namespace name fieldSelector labelSelector(self T, string) -> T for kubernetes.authorization.ResourceCheck",
    "check(self T, string) -> kubernetes.authorization.Decision for kubernetes.authorization.PathCheck kubernetes.authorization.ResourceCheck",
    "allowed errored(self kubernetes.authorization.Decision) -> bool",
    "reason error(self kubernetes.authorization.Decision) -> string",
];

/// Kubernetes' price, which leaves an expression two checks.
const CHECK_COST: usize = 350_000;

pub(super) fn call<'a>(name: &str, arguments: &[Value<'a>], budget: &mut Budget) -> Outcome<'a> {
    let [Value::Authorization(check), rest @ ..] = arguments else {
        return Err(Error::NoOverload);
    };
    if let Stage::Decided(decision) = &check.stage {
        return read(name, decision, budget);
    }
    budget.charge(check.bytes() + rest.iter().map(Value::text_bytes).sum::<usize>())?;
    let mut next = Check::clone(check);
    match (&check.stage, name, rest) {
        (Stage::Path | Stage::Resource, "check", [Value::String(verb)]) => {
            budget.charge_each(CHECK_COST, UNIT)?;
            next.decide(verb);
        }
        (Stage::Authorizer, "serviceAccount", [Value::String(namespace), Value::String(name)]) => {
            next.service_account = Some(service_account(namespace, name)?);
        }
        (_, _, [Value::String(text)]) => next.set(name, text)?,
        _ => return Err(Error::NoOverload),
    }
    Ok(Value::Authorization(Rc::new(next)))
}

fn read<'a>(name: &str, decision: &Decision, budget: &mut Budget) -> Outcome<'a> {
    let (reason, error) = match decision {
        Decision::Allow(reason) | Decision::Deny(reason) | Decision::NoOpinion(reason) => {
            (reason.as_str(), None)
        }
        Decision::Error(error) | Decision::Unconfirmed(error) => ("", Some(error.as_str())),
    };
    match name {
        "allowed" => Ok(Value::Bool(decision.is_allowed())),
        "errored" => Ok(Value::Bool(error.is_some())),
        "reason" => Value::copied(reason, budget),
        "error" => Value::copied(error.unwrap_or_default(), budget),
        _ => Err(Error::NoOverload),
    }
}

fn service_account(namespace: &str, name: &str) -> Result<User, Error> {
    if !names::subdomain(name).is_empty() {
        return Err(failed("Invalid service account name"));
    }
    if !names::label(namespace).is_empty() {
        return Err(failed("Invalid service account namespace"));
    }
    Ok(User {
        name: format!("system:serviceaccount:{namespace}:{name}"),
        groups: vec![
            "system:serviceaccounts".to_owned(),
            format!("system:serviceaccounts:{namespace}"),
        ],
        ..User::default()
    })
}
