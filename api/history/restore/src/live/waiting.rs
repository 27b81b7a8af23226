//! Waits for the pods that hold a returning workload, and for terminating objects.

use std::collections::BTreeSet;
use std::time::Duration;

use apiserver::response::propose_error;
use eventstore::{Key, View};
use restore_rules::Caller;
use restore_rules::hold::{Hold, MAX_HOLD_S, Shutdown};
use restore_rules::reason::{Deletion, Reason, Warning};
use restore_rules::volumes::CLAIMS;
use restore_rules::writes::Plan;
use tokio::time::Instant;
use types::error::StatusError;
use types::pod::storage::Storage;

use super::Restore;
use crate::terminating::until_changed;

/// Which of the pods that hold a workload are waited for.
pub(super) enum Patience {
    /// Those that may stop by themselves, until the limit has passed since the first wait.
    Limited {
        limit_s: u64,
        deadline: Option<Instant>,
    },
    /// A rehearsal assumes that all of them go, so that it tries every write that the real run may come to.
    Rehearsal,
    /// None, because a mirror's client writes the result at once.
    Mirror,
}

impl Patience {
    /// `wait_seconds` is the request's.
    pub fn new(wait_seconds: Option<u64>, is_mirror: bool) -> Self {
        if is_mirror {
            return Self::Mirror;
        }
        Self::Limited {
            limit_s: wait_seconds.unwrap_or(MAX_HOLD_S),
            deadline: None,
        }
    }

    /// The holds that are waited for, and when that ends. The first call with such a hold starts the limit.
    fn awaited(&mut self, holds: &[Hold]) -> Option<(Vec<Hold>, Instant)> {
        let now = Instant::now();
        match self {
            Self::Mirror => None,
            Self::Rehearsal => (!holds.is_empty()).then(|| (holds.to_vec(), now)),
            Self::Limited { limit_s, deadline } => {
                let awaited = holds.iter().filter(|hold| hold.is_worth_waiting());
                let awaited = Vec::from_iter(awaited.cloned());
                if awaited.is_empty() {
                    return None;
                }
                let deadline = *deadline.get_or_insert(now + Duration::from_secs(*limit_s));
                (now < deadline).then_some((awaited, deadline))
            }
        }
    }
}

/// What a plan without steps waits for.
pub(super) struct Awaited {
    terminating: Vec<(Key, Deletion)>,
    holds: Vec<Hold>,
    /// The first limit of a wait that ends.
    deadline: Instant,
}

impl Restore {
    /// None if the plan waits for nothing, or its time is up.
    pub(super) fn awaited(&mut self, plan: &Plan) -> Option<Awaited> {
        let holds = Vec::from_iter(plan.notes.holds().cloned());
        let terminating = plan.notes.terminating();
        let mut terminating =
            Vec::from_iter(terminating.map(|(key, it)| (key.clone(), it.clone())));
        // A pod that is held by its namesake waits by that rule, unless a claim's replacement allows for the whole grace period.
        if plan.grace_s == 0 {
            terminating.retain(|(key, _)| holds.iter().all(|hold| hold.workload != *key));
        }
        let held = self.patience.awaited(&holds);
        // A pod that has stopped stays for a moment, and the hold must not have used up the time for that.
        if held.is_some() && terminating.is_empty() {
            self.wait.restart();
        }

        if terminating.is_empty() || self.wait.is_over() {
            return held.map(|(holds, deadline)| Awaited {
                terminating: Vec::new(),
                holds,
                deadline,
            });
        }
        let own_deadline = self.wait.deadline();
        let (holds, deadline) = held.unwrap_or((Vec::new(), own_deadline));
        Some(Awaited {
            terminating,
            holds,
            deadline: deadline.min(own_deadline),
        })
    }

    /// Waits until it is worth planning again. A dry run goes on as if the objects and the pods were gone.
    pub(super) async fn wait_for(
        &mut self,
        awaited: Awaited,
        view: &View,
    ) -> Result<(), StatusError> {
        if self.run.request.dry_run {
            return self.assume_gone(awaited);
        }

        let mut shown = Vec::from_iter(awaited.terminating.iter().map(|(key, _)| key.to_string()));
        for hold in &awaited.holds {
            let is_visible = self.rights.sees(&hold.pod);
            shown.push(
                if is_visible {
                    &hold.pod
                } else {
                    &hold.workload
                }
                .to_string(),
            );
        }
        let mut listed = BTreeSet::new();
        shown.retain(|key| listed.insert(key.clone()));
        let mut line = self.progress(shown.len());
        line.waiting_for = Some(shown);
        self.send(line).await;

        let mut watched = Vec::from_iter(awaited.terminating.into_iter().map(|(key, _)| key));
        let mut deadline = awaited.deadline;
        for hold in awaited.holds {
            if let Shutdown::UnderWay { overdue_at } = hold.shutdown {
                let left_ms = overdue_at.since_ms(self.call.replica().now()).max(0);
                let left = Duration::from_millis(left_ms.unsigned_abs());
                deadline = deadline.min(Instant::now() + left);
            }
            // The garbage collector may yet delete a claim of the held workload, which the next plan cancels.
            if let Storage::Claim(name) = hold.storage {
                watched.push(Key::new(CLAIMS, hold.pod.namespace.clone(), name));
            }
            watched.extend([hold.pod, hold.node]);
        }
        until_changed(self.call.replica(), view, &watched, deadline).await;
        self.check_client_connected()
    }

    fn assume_gone(&mut self, awaited: Awaited) -> Result<(), StatusError> {
        let Awaited {
            terminating, holds, ..
        } = awaited;
        let objects = terminating.iter().map(|(key, _)| key);
        let gone = objects.chain(holds.iter().map(|hold| &hold.pod)).collect();
        let removed = self.sink.assume_gone(self.run.goal.at, &gone);
        removed.map_err(propose_error)?;
        self.events += 1;

        for (key, deletion) in terminating {
            // The restore's own deletions are among its items already.
            if !self.run.restored.contains_key(&key) {
                self.run.notes.add(&key, self.wait.assumed_gone(deletion));
            }
        }
        if let Patience::Limited { limit_s, .. } = self.patience {
            for hold in holds {
                let workload = hold.workload.clone();
                let warning = Warning::WouldAwaitPod {
                    hold: Box::new(hold),
                    limit_s,
                };
                self.run.notes.add(&workload, Reason::Warning(warning));
            }
        }
        Ok(())
    }
}
