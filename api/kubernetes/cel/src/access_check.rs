//! The values of the authorizer library: an access check while it is put together, and its decision.

use super::budget::UNIT;
use super::error::{Error, failed};
use super::value::Value;
use std::fmt;
use std::rc::Rc;
use types::access::{Access, Decision, Requester, User};

#[derive(Clone)]
pub struct Check<'a> {
    requester: &'a dyn Requester,
    /// Asked about in place of the requester's user.
    pub(super) service_account: Option<User>,
    access: Access,
    pub(super) stage: Stage,
}

#[derive(Clone, Debug)]
pub(super) enum Stage {
    Authorizer,
    Path,
    Group,
    Resource,
    Decided(Decision),
}

impl<'a> Check<'a> {
    /// The variable `authorizer` or, with the request's attributes, `authorizer.requestResource`.
    pub(super) fn begin(requester: &'a dyn Requester, access: Option<Access>) -> Value<'a> {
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

    pub(super) fn type_name(&self) -> &'static str {
        match self.stage {
            Stage::Authorizer => "kubernetes.authorization.Authorizer",
            Stage::Path => "kubernetes.authorization.PathCheck",
            Stage::Group => "kubernetes.authorization.GroupCheck",
            Stage::Resource => "kubernetes.authorization.ResourceCheck",
            Stage::Decided(_) => "kubernetes.authorization.Decision",
        }
    }

    /// What a copy costs.
    pub(super) fn bytes(&self) -> usize {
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

    pub(super) fn set(&mut self, function: &str, text: &str) -> Result<(), Error> {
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

    pub(super) fn decide(&mut self, verb: &str) {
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
