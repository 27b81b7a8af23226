//! Kubernetes' authorizer library: each call adds to a check, and `check` asks the server's authorizers.

use crate::access::{Access, Decision, Requester, User};
use crate::cel::budget::{Budget, UNIT};
use crate::cel::error::{Error, failed};
use crate::cel::value::{Outcome, Value};
use std::fmt;
use std::rc::Rc;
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

#[derive(Clone)]
pub struct Check<'a> {
    requester: &'a dyn Requester,
    /// Asked about in place of the requester's user.
    service_account: Option<User>,
    access: Access,
    stage: Stage,
}

#[derive(Clone, Debug)]
enum Stage {
    Authorizer,
    Path,
    Group,
    Resource,
    Decided(Decision),
}

impl<'a> Check<'a> {
    /// The variable `authorizer` or, with the request's attributes, `authorizer.requestResource`.
    pub(in crate::cel) fn begin(requester: &'a dyn Requester, access: Option<Access>) -> Value<'a> {
        Value::Authorization(Rc::new(Self {
            requester,
            service_account: None,
            stage: match access {
                Some(_) => Stage::Resource,
                None => Stage::Authorizer,
            },
            access: access.unwrap_or_default(),
        }))
    }

    pub(in crate::cel) fn type_name(&self) -> &'static str {
        match self.stage {
            Stage::Authorizer => "kubernetes.authorization.Authorizer",
            Stage::Path => "kubernetes.authorization.PathCheck",
            Stage::Group => "kubernetes.authorization.GroupCheck",
            Stage::Resource => "kubernetes.authorization.ResourceCheck",
            Stage::Decided(_) => "kubernetes.authorization.Decision",
        }
    }

    /// What a copy costs.
    fn bytes(&self) -> usize {
        let access = &self.access;
        let texts = [
            &access.group,
            &access.namespace,
            &access.resource,
            &access.subresource,
            &access.name,
            &access.field_selector,
            &access.label_selector,
            &access.path,
        ];
        texts.into_iter().map(|text| UNIT + text.len()).sum()
    }

    fn set(&mut self, function: &str, text: &str) -> Result<(), Error> {
        let access = &mut self.access;
        let (field, stage) = match (&self.stage, function) {
            (Stage::Authorizer, "path") | (Stage::Group, "resource") if text.trim().is_empty() => {
                return Err(failed(format!("{function} must not be empty")));
            }
            (Stage::Authorizer, "path") => (&mut access.path, Stage::Path),
            (Stage::Authorizer, "group") => (&mut access.group, Stage::Group),
            (Stage::Group, "resource") => (&mut access.resource, Stage::Resource),
            (Stage::Resource, "subresource") => (&mut access.subresource, Stage::Resource),
            (Stage::Resource, "namespace") => (&mut access.namespace, Stage::Resource),
            (Stage::Resource, "name") => (&mut access.name, Stage::Resource),
            (Stage::Resource, "fieldSelector") => (&mut access.field_selector, Stage::Resource),
            (Stage::Resource, "labelSelector") => (&mut access.label_selector, Stage::Resource),
            _ => return Err(Error::NoOverload),
        };
        text.clone_into(field);
        self.stage = stage;
        Ok(())
    }

    fn decide(&mut self, verb: &str) {
        verb.clone_into(&mut self.access.verb);
        if matches!(self.stage, Stage::Resource) {
            "*".clone_into(&mut self.access.version);
        }
        let user = self.service_account.as_ref();
        let user = user.unwrap_or_else(|| self.requester.user());
        self.stage = Stage::Decided(self.requester.decide(user, &self.access));
    }
}

impl fmt::Debug for Check<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {:?}", self.stage, self.access)
    }
}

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
        Decision::Error(error) => ("", Some(error.as_str())),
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
