//! The state of a server that reads the archive back. Every server checks the archive's identity, and the one that the leader names proves it.

use archive_planner::{Action, Lane, Schedule, Task};
use eventstore::Time;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::watch;

use super::audit::{self, Difference, OlderFinding};
use super::context::Context;
use super::prover::{Older, Prover};
use crate::reports::{Assignment, Damage, Place};
use crate::status::update;
use crate::{Archive, ArchiveError, identity};

#[derive(Default)]
pub(super) struct Reader {
    /// The last one. It stays while there is no leader.
    assignment: Option<Assignment>,
    is_assigned: bool,
    place: Place,
    is_proving: bool,
    /// None until the archive could be opened.
    prover: Option<Prover>,
    /// The earliest revision from which the leader has changed files since the last listing began.
    list_from: u64,
    proved: watch::Sender<Option<u64>>,
    /// The older files as of their last check, and what that found.
    checked: Option<Older>,
    older: OlderFinding,
    folded: Option<Time>,
    difference: Option<Difference>,
}

pub(super) enum Outcome {
    Identified(Place, Option<Archive>),
    Proved(Box<Prover>),
    /// Only a listing can find the next file.
    Stuck,
    OlderChecked(Older, OlderFinding),
    Folded(Option<Difference>),
}

impl Reader {
    /// Follows the leader's assignment. Returns the lanes whose work must stop.
    pub fn observe(&mut self, context: &Context, schedule: &mut Schedule) -> &'static [Lane] {
        let assignment = update(&context.shared, |it| it.reports.assignment());
        // A server that is joining does not know its cluster's id yet.
        let is_usable = |it: &Assignment| it.archived.is_some() && context.replica.view().level > 0;
        let Some(assignment) = assignment.filter(is_usable) else {
            self.is_assigned = false;
            return &[];
        };
        let mut abandoned: &[Lane] = &[];
        if !self
            .assignment
            .as_ref()
            .is_some_and(|it| it.is_about(&assignment))
        {
            *self = Self::default();
            abandoned = &[Lane::Proof, Lane::Audit];
        }
        let is_named = |it: &Assignment| it.prover == context.replica.name();
        if self.assignment.as_ref().is_some_and(is_named) && !is_named(&assignment) {
            abandoned = &[Lane::Audit];
        }
        let is_readable = !matches!(self.place, Place::Unreadable(_));
        self.is_proving = is_named(&assignment) && is_readable;
        self.list_from = self.list_from.min(assignment.list_from);
        if let Some(prover) = self.prover.as_mut().filter(|_| !self.is_proving) {
            prover.finding = None;
            self.list_from = 0;
            schedule.forget(Task::Prove);
        }
        let mut finding = self.prover.as_ref().and_then(|it| it.finding.clone());
        if let Some(finding) = &mut finding
            && let Some(proof) = &mut finding.proof
        {
            proof.folded = self.folded;
            finding.damage.clone_from(&self.older.damage);
            finding.gaps.clone_from(&self.older.gaps);
        }
        let proof = finding.as_ref().and_then(|it| it.proof.as_ref());
        self.proved.send_replace(proof.map(|it| it.revision));
        update(&context.shared, |it| {
            if it
                .reports
                .assignment()
                .is_some_and(|it| it.is_about(&assignment))
            {
                it.reports.own.place = self.place.clone();
                it.reports.own.finding = finding;
            }
        });
        self.assignment = Some(assignment);
        self.is_assigned = true;
        abandoned
    }

    pub fn inputs(&self) -> Option<archive_planner::Reader> {
        let assignment = self.assignment.as_ref().filter(|_| self.is_assigned)?;
        let prover = self.prover.as_ref().filter(|_| self.is_proving);
        let prover = prover.map(|prover| archive_planner::Prover {
            archived: assignment.archived.unwrap_or_default(),
            proved: *self.proved.borrow(),
            list_from: self.list_from,
            has_older_changed: self.checked != Some(prover.older),
        });
        Some(archive_planner::Reader { prover })
    }

    pub fn start(
        &mut self,
        context: &Context,
        action: &Action,
    ) -> BoxFuture<'static, Result<Outcome, ArchiveError>> {
        let context = context.clone();
        let assignment = self
            .assignment
            .clone()
            .expect("the planner needs an assignment for these actions");
        let Some(mut prover) = self.prover.clone().filter(|_| *action != Action::Identify) else {
            return identify(context, assignment).map(Ok).boxed();
        };
        let difference = self.difference.clone();
        let proved = self.proved.subscribe();
        if action.task() == Task::Prove {
            self.list_from = assignment.list_from;
        }
        let action = action.clone();
        let work = async move {
            Ok(match action {
                Action::Prove { from } => {
                    let archived = assignment.archived.unwrap_or_default();
                    prover.prove(&context, from, archived, difference).await?;
                    Outcome::Proved(Box::new(prover))
                }
                Action::Extend { to } => {
                    if prover.extend(&context, to).await? {
                        Outcome::Proved(Box::new(prover))
                    } else {
                        Outcome::Stuck
                    }
                }
                Action::CheckOlder => {
                    let found = audit::check_older(&prover.archive, &context.replica).await?;
                    Outcome::OlderChecked(prover.older, found)
                }
                Action::Fold => {
                    Outcome::Folded(audit::fold(&prover.archive, &context, proved).await?)
                }
                other => unreachable!("{other:?} is not in a reader's lane"),
            })
        };
        work.boxed()
    }

    /// False if the action has failed, has work left, or has found a fault that should be looked at again soon.
    pub fn finish(
        &mut self,
        context: &Context,
        schedule: &mut Schedule,
        task: Task,
        now_s: u64,
        outcome: Result<Outcome, ArchiveError>,
    ) -> bool {
        match outcome {
            Ok(Outcome::Identified(place, archive)) => {
                if let Some(archive) = &archive {
                    let prover = self.prover.get_or_insert_with(|| Prover::new(archive));
                    prover.use_client_of(archive);
                }
                self.place = place;
                return matches!(self.place, Place::Same | Place::Unknown);
            }
            Ok(Outcome::Proved(prover)) => {
                let is_proved = prover.finding.as_ref().is_some_and(|it| it.proof.is_some());
                self.prover = Some(*prover);
                return is_proved;
            }
            Ok(Outcome::Stuck) => schedule.forget(Task::Prove),
            Ok(Outcome::OlderChecked(older, found)) => {
                self.checked = Some(older);
                self.older = found;
                return !self.older.is_partial;
            }
            Ok(Outcome::Folded(difference)) => {
                self.folded = difference.is_none().then(|| context.replica.now());
                self.difference = difference;
                schedule.forget(Task::Prove);
                return self.difference.is_none();
            }
            Err(error) => {
                tracing::warn!(%error, ?task, "failed to read the archive back; retrying");
                self.record_failure(schedule, task, now_s, &error);
                return false;
            }
        }
        true
    }

    fn record_failure(
        &mut self,
        schedule: &mut Schedule,
        task: Task,
        now_s: u64,
        error: &ArchiveError,
    ) {
        match task {
            // The next attempt sees whether an outage of the store has passed.
            Task::CheckOlder if error.is_transient() => {}
            Task::CheckOlder => self.older.damage = Some(Damage::because(error.to_string())),
            Task::Fold => {
                if let Some(prover) = &self.prover {
                    prover.archive.note_damage(error);
                }
                schedule.forget(Task::Prove);
            }
            _ => {
                self.place = Place::Unreadable(error.to_string());
                schedule.finish(Task::Identify, now_s, false);
            }
        }
    }
}

async fn identify(context: Context, assignment: Assignment) -> Outcome {
    let archive = match context.opener.archive().await {
        Ok(archive) => archive.on_branch(assignment.branch.as_deref()),
        // The directory does not exist, or has nothing of this cluster.
        Err(ArchiveError::Refused(_)) => return Outcome::Identified(Place::Other, None),
        Err(error) => return Outcome::Identified(Place::Unreadable(error.to_string()), None),
    };
    let place = match assignment.identity {
        None => Place::Unknown,
        Some(id) => match identity::is(&archive, context.replica.view().cluster, id).await {
            Ok(true) => Place::Same,
            Ok(false) => Place::Other,
            Err(error) => Place::Unreadable(error.to_string()),
        },
    };
    Outcome::Identified(place, Some(archive))
}
