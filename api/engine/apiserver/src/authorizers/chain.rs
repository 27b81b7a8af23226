//! Asks the configured authorizers in order, until one allows or denies.

use super::baseline;
use super::followed::{Compiled, Followed};
use super::webhook::{Answer, Webhook};
use admission::node_access::{self, Graph};
use admission::rbac;
use admission::rbac::Policy;
use eventstore::Key;
use eventstore_disk::Store;
use serde_json::Value;
use std::collections::BTreeMap;
use types::access::{Access, Decision, User};

pub struct Chain(pub Vec<Authorizer>);

pub enum Authorizer {
    Node,
    Rbac,
    Webhook(Box<Webhook>),
    AlwaysAllow,
    AlwaysDeny,
    /// A rule in code, which grants nothing in the Kubernetes API.
    Fixed(fn(&User, &Access) -> Decision),
}

/// The answer of the whole chain.
pub(crate) struct Verdict {
    /// Never `Decision::Error`, because an authorizer that fails may also deny.
    pub decision: Decision,
    pub error: Option<String>,
    /// Whether a newer state of the store could change it.
    pub reads_state: bool,
}

impl Verdict {
    pub fn of(decision: Decision) -> Self {
        Self {
            decision,
            error: None,
            reads_state: false,
        }
    }

    pub fn into_decision(self) -> Decision {
        match self.error {
            Some(error) if !self.decision.is_allowed() => Decision::Error(error),
            _ => self.decision,
        }
    }
}

/// The webhooks' answers to one question, by position in the chain.
pub(super) type Answers = BTreeMap<usize, Answer>;

/// Each part is compiled when it is first needed, so a cluster without kubelets has no graph.
#[derive(Default)]
pub(super) struct Stored {
    pub policy: Followed<Policy>,
    graph: Followed<Graph>,
}

impl Compiled for Policy {
    const RESOURCES: &'static [&'static str] = &rbac::RESOURCES;

    fn apply(&mut self, key: &Key, object: Option<&Value>) {
        self.update(key, object);
    }
}

impl Compiled for Graph {
    const RESOURCES: &'static [&'static str] = &node_access::RESOURCES;

    fn apply(&mut self, key: &Key, object: Option<&Value>) {
        self.update(key, object);
    }
}

impl Chain {
    pub(crate) fn has_webhook(&self) -> bool {
        (self.0.iter()).any(|authorizer| matches!(authorizer, Authorizer::Webhook(_)))
    }

    /// Fails with the first webhook that must be called, and its position.
    pub(super) fn evaluate(
        &self,
        stored: &Stored,
        store: &Store,
        user: &User,
        access: &Access,
        answers: &Answers,
    ) -> Result<Verdict, (usize, &Webhook)> {
        let (mut reasons, mut errors, mut reads_state) = (Vec::new(), Vec::new(), false);
        for (position, authorizer) in self.0.iter().enumerate() {
            let mut error = None;
            let decision = match authorizer {
                Authorizer::Node => {
                    reads_state |= node_access::node_name(user).is_some();
                    node_access::decide(user, access, &|node, key| {
                        (stored.graph).read(store, |graph| graph.is_related(node, key))
                    })
                }
                Authorizer::Rbac => {
                    reads_state = true;
                    (stored.policy).read(store, |policy| decide_by_roles(policy, user, access))
                }
                Authorizer::Webhook(webhook) => {
                    let answer = answers.get(&position).cloned();
                    let answer = answer.or_else(|| webhook.answer_now(user, access));
                    let answer = answer.ok_or((position, &**webhook))?;
                    error = answer.error;
                    answer.decision
                }
                Authorizer::AlwaysAllow => Decision::Allow(String::new()),
                Authorizer::Fixed(decide) => decide(user, access),
                Authorizer::AlwaysDeny => Decision::NoOpinion("Everything is forbidden.".into()),
            };
            let Decision::NoOpinion(reason) = decision else {
                return Ok(Verdict {
                    decision,
                    error,
                    reads_state,
                });
            };
            reasons.extend(Some(reason).filter(|reason| !reason.is_empty()));
            errors.extend(error);
        }
        Ok(Verdict {
            decision: Decision::NoOpinion(reasons.join("\n")),
            error: (!errors.is_empty()).then(|| rbac::aggregate(&errors)),
            reads_state,
        })
    }
}

pub(super) fn decide_by_roles(policy: &Policy, user: &User, access: &Access) -> Decision {
    match policy.decide(user, access) {
        Decision::NoOpinion(_) if baseline::allows_before_defaults(policy, user, access) => {
            Decision::Allow(String::new())
        }
        decision => decision,
    }
}
