//! The authorizers of one server, and when their answers may be trusted.
//!
//! RBAC and the Node authorizer read this server's state, which may lag. So a refusal is first checked again after a read index, and an
//! allow needs a recent one. `system:masters` and the paths of `baseline` depend on no state.

pub(crate) mod baseline;
mod chain;
mod followed;
mod freshness;
pub(crate) mod past;
pub mod webhook;

pub(crate) use baseline::is_master;
pub(crate) use chain::Verdict;
pub use chain::{Authorizer, Chain};

use chain::{Answers, Stored};
use freshness::{Freshness, Need};
use replica::Replica;
use std::sync::Arc;
use types::access::{Access, Decision, HeldRules, User};

/// Cheap to clone. The default is the Node authorizer, then RBAC.
#[derive(Clone)]
pub struct Authorizers {
    chain: Arc<Chain>,
    followed: Arc<Followed>,
}

/// What outlives a change of the chain.
#[derive(Default)]
struct Followed {
    stored: Stored,
    freshness: Freshness,
}

impl Default for Authorizers {
    fn default() -> Self {
        Self {
            chain: Arc::new(Chain(vec![Authorizer::Node, Authorizer::Rbac])),
            followed: Arc::default(),
        }
    }
}

impl Authorizers {
    /// Another chain over the same compiled roles.
    #[must_use]
    pub fn with_chain(&self, chain: Arc<Chain>) -> Self {
        let followed = self.followed.clone();
        Self { chain, followed }
    }

    pub(crate) fn chain(&self) -> Arc<Chain> {
        self.chain.clone()
    }

    /// Fails if the answer depends on this server's state, and no leader confirms that state.
    pub(crate) async fn decide(
        &self,
        replica: &Replica,
        user: &User,
        access: &Access,
    ) -> Result<Verdict, String> {
        if baseline::always_allows(user, access) {
            return Ok(allowed());
        }
        let (chain, mut answers) = (self.chain(), Answers::new());
        let was_fresh = self.followed.freshness.is_fresh();
        let verdict = self.ask(&chain, replica, user, access, &mut answers).await;
        let need = if !verdict.reads_state {
            return Ok(verdict);
        } else if verdict.decision.is_allowed() {
            if was_fresh || baseline::shows_no_objects(access) {
                return Ok(verdict);
            } else {
                Need::Recent
            }
        } else if !user.is_in(baseline::AUTHENTICATED) {
            return Ok(verdict);
        } else {
            Need::Current
        };
        Box::pin(self.followed.freshness.confirm(replica, need)).await?;
        Ok(self.ask(&chain, replica, user, access, &mut answers).await)
    }

    /// Decides on this server's state as it is.
    pub(crate) async fn decide_locally(
        &self,
        replica: &Replica,
        user: &User,
        access: &Access,
    ) -> Verdict {
        if baseline::always_allows(user, access) {
            return allowed();
        }
        (self.ask(&self.chain(), replica, user, access, &mut Answers::new())).await
    }

    /// None if a webhook would have to be called.
    pub(crate) fn decide_now(
        &self,
        replica: &Replica,
        user: &User,
        access: &Access,
    ) -> Option<Verdict> {
        if baseline::always_allows(user, access) {
            return Some(allowed());
        }
        let (chain, stored) = (self.chain(), &self.followed.stored);
        (chain.evaluate(stored, replica.store(), user, access, &Answers::new())).ok()
    }

    /// Each turn of the loop adds one webhook's answer, so the chain's length bounds it.
    async fn ask(
        &self,
        chain: &Chain,
        replica: &Replica,
        user: &User,
        access: &Access,
        answers: &mut Answers,
    ) -> Verdict {
        loop {
            match chain.evaluate(
                &self.followed.stored,
                replica.store(),
                user,
                access,
                answers,
            ) {
                Ok(verdict) => return verdict,
                Err((position, webhook)) => {
                    answers.insert(position, Box::pin(webhook.ask(user, access)).await);
                }
            }
        }
    }

    /// Waits until this server has every write that was acknowledged before the call.
    pub(crate) async fn catch_up(&self, replica: &Replica) -> Result<(), String> {
        self.followed
            .freshness
            .confirm(replica, Need::Current)
            .await
    }

    /// Whether it is certain that the user has this verb on no resource. Only RBAC can tell.
    pub(crate) async fn refuses_everywhere(
        &self,
        replica: &Replica,
        user: &User,
        verb: &str,
    ) -> bool {
        let is_granted = || {
            self.chain().0.iter().any(|authorizer| match authorizer {
                Authorizer::Rbac => (self.followed.stored.policy)
                    .read(replica.store(), |policy| policy.grants_anywhere(user, verb)),
                Authorizer::Node => admission::node_access::node_name(user).is_some(),
                Authorizer::Webhook(_) | Authorizer::AlwaysAllow => true,
                Authorizer::AlwaysDeny | Authorizer::Fixed(_) => false,
            })
        };
        !is_master(user) && !is_granted() && self.catch_up(replica).await.is_ok() && !is_granted()
    }

    /// What RBAC grants, whether or not it is in the chain.
    pub(crate) fn rules(&self, replica: &Replica, user: &User, namespace: &str) -> HeldRules {
        (self.followed.stored.policy)
            .read(replica.store(), |policy| policy.rules_for(user, namespace))
    }
}

fn allowed() -> Verdict {
    Verdict::of(Decision::Allow(String::new()))
}
