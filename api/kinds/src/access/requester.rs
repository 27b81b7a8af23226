//! The client behind a write, as admission sees it.

use super::{Access, User};

pub trait Requester: Send + Sync {
    fn user(&self) -> &User;

    /// Asks the authorizers about any user, without waiting.
    fn decide(&self, user: &User, access: &Access) -> Decision;

    /// Adds an annotation to the request's audit event.
    fn annotate(&self, key: &str, value: String);

    fn may(&self, access: &Access) -> bool {
        self.decide(self.user(), access).is_allowed()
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
}

impl Decision {
    pub fn is_allowed(&self) -> bool {
        matches!(self, Self::Allow(_))
    }
}
