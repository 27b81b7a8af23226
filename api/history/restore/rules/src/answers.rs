//! The request's answers to the one question of a restore: the earlier version, or the present one?

use std::collections::BTreeSet;

use eventstore::{Key, Text};
use protocol::RestoreRequest;
use types::error::StatusError;

use crate::reason::{Did, Reason};
use crate::token::Token;
use past::Read;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Earlier,
    Present,
}

/// The objects that are kept are not here, because they are outside the scope.
#[derive(Clone)]
pub struct Answers {
    kept_users: BTreeSet<String>,
    reverted_users: BTreeSet<String>,
    /// The newest revision that the questions about those users have shown.
    shown_until: u64,
    pub reverted: BTreeSet<Key>,
    conflicts: Option<Side>,
    /// As `NAME` or `NAMESPACE/NAME`.
    claims: BTreeSet<String>,
    /// It covers the changes of all programs too.
    pub reverts_all_live_state: bool,
    pub runs_all_finalizers: bool,
}

impl Answers {
    /// Fails if the request gives both answers to one question.
    pub fn of(request: &RestoreRequest) -> Read<Self> {
        let both = |what: &dyn std::fmt::Display| {
            StatusError::bad_request(format!("{what} cannot be both kept and reverted"))
        };
        let undo = request.undo.as_ref();
        let conflicts = match undo.map(|it| (it.skip_conflicts, it.revert_conflicts)) {
            Some((true, true)) => return Err(both(&"conflicts")),
            Some((true, false)) => Some(Side::Present),
            Some((false, true)) => Some(Side::Earlier),
            Some((false, false)) | None => None,
        };
        // A real run stops before it writes over a later edit.
        let asked_in = Token::of(request)?.filter(|_| request.dry_run);
        let answers = Self {
            kept_users: request.keep_users.iter().cloned().collect(),
            reverted_users: request.revert_users.iter().cloned().collect(),
            shown_until: asked_in.map_or(u64::MAX, |it| it.revision),
            reverted: request.revert.iter().map(Key::from).collect(),
            conflicts,
            claims: request.replace_claims.iter().cloned().collect(),
            reverts_all_live_state: request.include_live_state,
            runs_all_finalizers: request.run_finalizers,
        };
        if let Some(user) = answers
            .kept_users
            .intersection(&answers.reverted_users)
            .next()
        {
            return Err(both(user));
        }
        let mut kept = request.keep.iter().map(Key::from);
        match kept.find(|key| answers.reverts(key)) {
            Some(key) => Err(both(&key)),
            None => Ok(answers),
        }
    }

    pub fn keeps_user(&self, user: &str) -> bool {
        self.kept_users.contains(user)
    }

    /// It is a question, unless the request keeps that user's changes.
    pub fn program_change(&self, user: &Text, did: Did) -> Reason {
        Reason::ProgramChange {
            user: user.clone(),
            did,
            is_kept: self.keeps_user(user),
        }
    }

    /// Whether the request reverts what this user did at this revision.
    pub fn reverts_user(&self, user: &str, revision: u64) -> bool {
        revision <= self.shown_until && self.reverted_users.contains(user)
    }

    pub fn reverts(&self, key: &Key) -> bool {
        self.reverted.contains(key)
    }

    pub fn reverts_live_state(&self, key: &Key) -> bool {
        self.reverts_all_live_state || self.reverts(key)
    }

    pub fn replaces_claim(&self, claim: &Key) -> bool {
        let full = format!("{}/{}", claim.namespace, claim.name);
        self.claims.contains(&full) || self.claims.contains(&*claim.name)
    }

    /// For a conflict with the later changes of `users`, the last of which has the revision `newest`. The narrowest answer counts.
    pub fn of_conflict(&self, key: &Key, users: &BTreeSet<String>, newest: u64) -> Option<Side> {
        if self.reverts(key) {
            Some(Side::Earlier)
        } else if !users.is_disjoint(&self.kept_users) {
            Some(Side::Present)
        } else if !users.is_empty() && users.iter().all(|it| self.reverts_user(it, newest)) {
            Some(Side::Earlier)
        } else {
            self.conflicts
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Comparing each name with each other one would take 40 billion steps, and outlast the test runner's limit.
    #[test]
    fn long_lists_of_users_are_compared_as_sets() {
        let users = |prefix: &str| Vec::from_iter((0..200_000).map(|n| format!("{prefix}{n}")));
        let mut request = RestoreRequest {
            keep_users: users("kept-"),
            revert_users: users("reverted-"),
            ..RestoreRequest::default()
        };
        let answers = Answers::of(&request).ok().unwrap();
        assert!(answers.keeps_user("kept-199999") && !answers.reverts_user("kept-199999", 1));
        request.revert_users.push("kept-199999".to_owned());
        let error = Answers::of(&request).err().unwrap();
        assert_eq!(
            error.message,
            "kept-199999 cannot be both kept and reverted"
        );
    }
}
