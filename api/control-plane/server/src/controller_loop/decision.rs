//! One reconciler's decision for one key, on its way from a round to the log.

use apiserver::registry::Answers;
use eventstore::{Cause, Change, Expectation, Intent, Key};
use reconcilers::{Decided, Draft, Refusal};
use std::collections::BTreeSet;

/// How often a decision is admitted with the same answers while its proposals lose races, as for a quota. No round runs meanwhile.
const MAX_RESUMES: usize = 16;

/// Whose decision it is, and why it was made.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub reconciler: &'static str,
    pub key: Key,
    pub cause: Cause,
    pub stops_at_refusal: bool,
    /// The drafts report a refusal, and are not reported themselves.
    pub is_report: bool,
}

/// The drafts that one reconciler has made for one key.
#[derive(Clone, Debug)]
pub(crate) struct Decision {
    pub source: Source,
    pub drafts: Vec<Draft>,
}

/// A decision whose webhooks have been called.
pub(crate) struct Answered {
    pub decision: Decision,
    pub answers: Answers,
    /// The positions of the drafts that the log has accepted.
    pub accepted: BTreeSet<usize>,
    resumes: usize,
}

impl Answered {
    pub fn new(decision: Decision, answers: Answers) -> Self {
        Self {
            decision,
            answers,
            accepted: BTreeSet::new(),
            resumes: 0,
        }
    }

    /// Notes the drafts that were accepted although others were not. None if the rest should not be tried again.
    pub fn again(mut self, accepted: impl Iterator<Item = usize>) -> Option<Self> {
        self.accepted.extend(accepted);
        self.resumes += 1;
        (self.resumes < MAX_RESUMES).then_some(self)
    }
}

/// What admission has made of a decision.
pub(crate) struct Admitted {
    pub source: Source,
    pub drafts: Vec<AdmittedDraft>,
    /// The first refusal.
    pub refusal: Option<Refusal>,
    /// An object has changed since the reconciler read it.
    pub has_conflict: bool,
    /// Set if webhooks were called for it.
    pub answered: Option<Answered>,
}

pub(crate) struct AdmittedDraft {
    /// Among its decision's drafts.
    pub position: usize,
    pub intent: Intent,
    pub expectations: Vec<Expectation>,
    pub changes: Vec<Change>,
}

impl Admitted {
    /// Nothing is proposed, and the key is decided again.
    pub fn conflict(source: Source) -> Self {
        Self {
            source,
            drafts: Vec::new(),
            refusal: None,
            has_conflict: true,
            answered: None,
        }
    }
}

/// Groups a round's drafts by decision.
pub(crate) fn decisions(drafts: Vec<Decided>) -> Vec<Decision> {
    let mut decisions: Vec<Decision> = Vec::new();
    for decided in drafts {
        match decisions.last_mut() {
            Some(Decision { source, drafts })
                if source.reconciler == decided.reconciler && source.key == decided.key =>
            {
                drafts.push(decided.draft);
            }
            _ => decisions.push(Decision {
                source: Source {
                    reconciler: decided.reconciler,
                    key: decided.key,
                    cause: Cause::new(decided.woken_by, Cause::THIS_ROUND),
                    stops_at_refusal: decided.stops_at_refusal,
                    is_report: false,
                },
                drafts: vec![decided.draft],
            }),
        }
    }
    decisions
}
