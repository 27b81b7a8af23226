//! Answers an access review by the roles and bindings of a past moment. It never authorizes a request.

use super::chain::decide_by_roles;
use super::{Authorizer, Chain, Verdict, baseline};
use crate::registry::read_at::Moment;
use admission::node_access::node_name;
use admission::rbac::{self, Policy};
use std::collections::BTreeSet;
use types::access::{Access, Decision, User};
use types::error::StatusError;

/// What applied in one namespace, or at the cluster scope for `""`.
pub(crate) fn policy(moment: &Moment, namespace: &str) -> Result<Policy, StatusError> {
    seams::blocking(|| {
        let mut policy = Policy::default();
        for resource in rbac::RESOURCES {
            for scope in BTreeSet::from(["", namespace]) {
                for object in moment.list(resource, Some(scope))? {
                    policy.update(&object.key, Some(&object.to_value()));
                }
            }
        }
        Ok(policy)
    })
}

/// An authorizer that cannot be asked about the past is named in the verdict's error.
pub(crate) fn decide(
    chain: &Chain,
    moment: &Moment,
    user: &User,
    access: &Access,
) -> Result<Verdict, StatusError> {
    if baseline::always_allows(user, access) {
        return Ok(super::allowed());
    }
    let mut verdict = Verdict::of(Decision::NoOpinion(String::new()));
    for authorizer in &chain.0 {
        match authorizer {
            _ if verdict.decision.is_allowed() => break,
            Authorizer::Rbac => {
                verdict.decision =
                    decide_by_roles(&policy(moment, &access.namespace)?, user, access)
            }
            Authorizer::AlwaysAllow => verdict.decision = Decision::Allow(String::new()),
            Authorizer::AlwaysDeny | Authorizer::Fixed(_) => {}
            Authorizer::Node if node_name(user).is_none() => {}
            Authorizer::Node | Authorizer::Webhook(_) => {
                verdict.error = Some(
                    "only RBAC is evaluated in the past, and no webhook or Node authorizer"
                        .to_owned(),
                )
            }
        }
    }
    Ok(verdict)
}
