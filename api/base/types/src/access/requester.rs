//! The client behind a write, as admission sees it.

use super::{Access, HeldRules, User};
use crate::error::StatusError;
use std::pin::Pin;

pub trait Requester: Send + Sync {
    fn user(&self) -> &User;

    /// Asks the authorizers about any user, without waiting. A question that needs a call to a webhook is recorded, and answered with
    /// `Decision::Error`.
    fn decide(&self, user: &User, access: &Access) -> Decision;

    /// Adds an annotation to the request's audit event.
    fn annotate(&self, key: &str, value: String);

    /// Adds `Warning` headers to the response, also to a refusal.
    fn warn(&self, _warnings: Vec<String>) {}

    /// Records a wait for a webhook that has just ended.
    fn waited(&self, _time: std::time::Duration) {}

    /// Accounts for a decoded object of this weight that the request holds. Fails if the user's requests hold too much memory.
    fn hold(&self, _weight: usize) -> Result<(), StatusError> {
        Ok(())
    }

    fn may(&self, access: &Access) -> bool {
        self.decide(self.user(), access).is_allowed()
    }

    /// What RBAC grants the user in a namespace, or at the cluster scope for `""`.
    fn rules(&self, _namespace: &str) -> HeldRules {
        HeldRules::default()
    }

    /// Whether `decide` may record a question.
    fn has_webhook(&self) -> bool {
        false
    }

    /// If true, whatever was computed from `decide` must be computed again after `answer_questions`.
    fn has_questions(&self) -> bool {
        false
    }

    fn answer_questions(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {})
    }
}

/// An authorizer's answer, with its reason, which may be empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Allow(String),
    Deny(String),
    NoOpinion(String),
    /// An authorizer failed, and no other allowed the request.
    Error(String),
    /// This server failed to confirm a refusal with the leader. Another server may be able to decide.
    Unconfirmed(String),
}

impl Decision {
    pub fn is_allowed(&self) -> bool {
        matches!(self, Self::Allow(_))
    }
}
