//! The one definition of a refused request, for the audit log and for history.

use std::sync::PoisonError;

use encoding::go::go_quote;
use protocol::RefusedBy;
use types::access::Decision;
use types::error::StatusError;

use super::Observed;
use crate::access_log::Sender;
use crate::access_log::refusal::Refused;
use crate::audit::REFUSED_BY;
use crate::filters::actor::actor;
use crate::filters::authorization::describe;

impl Observed<'_> {
    /// None if the error is no refusal, as a conflict or an invalid object is not.
    pub(super) fn refused_by(&self, error: &StatusError) -> Option<RefusedBy> {
        if matches!(self.decision, Some(decision) if !matches!(decision, Decision::Allow(_))) {
            return Some(RefusedBy::Authorization);
        }
        let annotations = self.annotations.lock();
        let annotations = annotations.unwrap_or_else(PoisonError::into_inner);
        if annotations.contains_key(REFUSED_BY) {
            return Some(RefusedBy::Admission);
        }

        if !matches!(error.code, 401 | 403) {
            None
        } else if self.identity.authenticated.is_none() {
            Some(RefusedBy::Authentication)
        } else if self.identity.refused_impersonation.is_some() {
            Some(RefusedBy::Impersonation)
        } else {
            Some(RefusedBy::Handler)
        }
    }

    /// Does nothing unless the request had a credential with a valid signature.
    pub(super) fn record_in_history(&self, error: &StatusError, by: RefusedBy) {
        let identity = self.identity;
        let invalidated = || identity.failure.as_ref()?.holder.as_deref();
        let Some(holder) = identity.authenticated.as_ref().or_else(invalidated) else {
            return;
        };

        let acting = identity.user.as_ref().unwrap_or(holder);
        let actor = actor(Some(acting), &self.parts.headers, self.caller);
        let refused = Refused {
            holder,
            sender: Sender::new(actor, holder.credential_id()),
            asked: self.access,
            code: error.code,
            detail: format!("{}: {}", error.code, self.cause(error, &by)),
            by,
        };
        let (view, catalog) = (self.api.replica().view(), self.api.catalogs().current());
        let log = self.api.registry().access_log();
        log.refused(refused, &view, &catalog);
    }

    /// It never has the error's own message, which may quote the request's object.
    fn cause(&self, error: &StatusError, by: &RefusedBy) -> String {
        let request = format!("{} {}", self.access.verb, describe(self.access));
        if let Some(failure) = &self.identity.failure {
            return failure.message.clone();
        }
        if let Some(wanted) = &self.identity.refused_impersonation {
            return format!("cannot impersonate {} to {request}", go_quote(wanted));
        }

        match by {
            RefusedBy::Admission => format!("admission refused to {request}"),
            RefusedBy::Authorization if error.code == 403 => format!("cannot {request}"),
            RefusedBy::Authorization => format!("failed to authorize the request to {request}"),
            _ => format!("was forbidden to {request}"),
        }
    }
}
