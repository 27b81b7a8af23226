//! What the leader knows about its archive, and how each action's outcome changes that.

use archive_planner::{Action, BaseState, Damage, Inventory, Lane, Point, Schedule, Task};
use eventstore::View;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::Instant;

use super::context::Context;
use super::job::{Job, Outcome};
use super::owner::Ownership;
use super::peers;
use crate::checked::Checked;
use crate::expire::Plan;
use crate::status::update;
use crate::write::Written;
use crate::{ArchiveError, reports};

#[derive(Default)]
pub(super) struct Writer {
    ownership: Ownership,
    /// The term in which this server archives.
    term: Option<u64>,
    session: Session,
    /// The session's files may not be this cluster's any more.
    is_outdated: bool,
}

/// What one owner knows about one branch.
struct Session {
    branch: Option<String>,
    /// How far the uploads have come, even one that failed.
    end: Option<Written>,
    has_uploaded: bool,
    doubts_keys: bool,
    inventory: Inventory,
    /// Headers, so that an expiry reads none twice.
    memory: Checked,
    damage: Option<reports::Damage>,
    expiry: Option<Plan>,
}

impl Default for Session {
    fn default() -> Self {
        Self {
            branch: None,
            end: None,
            has_uploaded: false,
            doubts_keys: false,
            inventory: Inventory::default(),
            memory: Checked::remembering(),
            damage: None,
            expiry: None,
        }
    }
}

impl Writer {
    /// Follows the leadership. Returns the lanes whose work must stop.
    pub fn observe(&mut self, context: &Context, schedule: &mut Schedule) -> &'static [Lane] {
        let replica = &context.replica;
        let term = peers::is_archiver(replica).then(|| replica.node().status().term);
        let is_new_term = std::mem::replace(&mut self.term, term) != term;
        let is_outdated = std::mem::take(&mut self.is_outdated);
        if is_new_term || is_outdated {
            self.session = Session::default();
        }
        let damage = update(&context.shared, |it| {
            if is_new_term {
                it.led = term.map(|_| Instant::now());
                it.error = None;
                it.archived_keys = None;
                it.passed = None;
                it.undeleted_events = None;
            }
            it.listed_from = self.session.inventory.listed_from;
            it.reports.damage().cloned()
        });
        if damage != self.session.damage {
            self.session.damage = damage;
            schedule.forget(Task::Repair);
        }
        const LANES: [Lane; 4] = [Lane::Ownership, Lane::Events, Lane::Keys, Lane::Maintenance];
        match (is_new_term, is_outdated) {
            (true, _) => &LANES,
            // A failed claim or upload keeps its delay.
            (false, true) if schedule.is_failing(Task::Claim) => &LANES[1..],
            (false, true) => &LANES[2..],
            (false, false) => &[],
        }
    }

    pub fn inputs<'a>(
        &'a self,
        context: &Context,
        view: &'a View,
    ) -> Option<archive_planner::Writer<'a>> {
        self.term?;
        let session = &self.session;
        let proof = update(&context.shared, |it| it.reports.proof().cloned());
        let end = session.end.as_ref().filter(|_| session.has_uploaded);
        Some(archive_planner::Writer {
            archived: end.map(|it| it.revision),
            hold: view.retention.floor(),
            calendar: &view.settings.calendar,
            inventory: &session.inventory,
            proved: proof.map(|it| Point {
                revision: it.revision,
                time: it.time,
            }),
            damage: session.damage.as_ref().map(|it| Damage {
                needs_base: it.needs_base,
            }),
        })
    }

    pub fn start(
        &mut self,
        context: &Context,
        action: Action,
    ) -> BoxFuture<'static, Result<Outcome, ArchiveError>> {
        let session = &mut self.session;
        let mut end = session.end.clone();
        if action == Action::Upload && std::mem::take(&mut session.doubts_keys) {
            end.iter_mut().for_each(Written::forget_keys);
        }
        let newest_base = session.inventory.bases.keys().next_back();
        let job = Job {
            context: context.clone(),
            ownership: self.ownership.clone(),
            branch: session.branch.clone(),
            end,
            newest_base: newest_base.copied(),
            memory: session.memory.clone(),
            damage: session.damage.clone().unwrap_or_default(),
            expiry: session.expiry.take_if(|_| action.task() == Task::Expire),
        };
        job.perform(action).boxed()
    }

    /// False if the action has failed.
    pub fn finish(
        &mut self,
        context: &Context,
        schedule: &mut Schedule,
        task: Task,
        now_s: u64,
        outcome: Result<Outcome, ArchiveError>,
    ) -> bool {
        let result = outcome.and_then(|outcome| self.record(schedule, now_s, outcome));
        if task == Task::Delete {
            let error = result.as_ref().err().map(ToString::to_string);
            update(&context.shared, |it| it.undeleted_events = error);
        }
        let error = match result {
            Ok(has_succeeded) => return has_succeeded,
            Err(error) => error,
        };
        if task.lane() == Lane::Maintenance {
            tracing::warn!(%error, ?task, "failed to maintain the archive; retrying");
            self.session.inventory.forget_proofs();
            // Another writer has merged or expired files.
            if error.is_not_found() {
                schedule.forget(Task::List);
            }
            // A repair that could not reach the store is no attempt.
            return task == Task::Repair && error.is_transient();
        }
        tracing::warn!(%error, "failed to archive history; retrying");
        let is_waiting = matches!(error, ArchiveError::Owned { .. });
        self.is_outdated |= is_waiting || matches!(error, ArchiveError::Diverged(_));
        self.session.has_uploaded = false;
        update(&context.shared, |it| {
            it.failures += u64::from(!is_waiting);
            it.error = Some(error.to_string());
        });
        false
    }

    fn record(
        &mut self,
        schedule: &mut Schedule,
        now_s: u64,
        outcome: Outcome,
    ) -> Result<bool, ArchiveError> {
        let session = &mut self.session;
        let inventory = &mut session.inventory;
        match outcome {
            Outcome::Claimed(ownership, result) => {
                self.ownership = ownership;
                result?;
            }
            Outcome::KeysChecked { are_intact } => session.doubts_keys |= !are_intact,
            Outcome::SweepDue => {
                session.doubts_keys = true;
                return Ok(!has_undeleted_keys(session.end.as_ref()));
            }
            Outcome::Uploaded(upload) => {
                if has_undeleted_keys(upload.end.as_ref())
                    && !has_undeleted_keys(session.end.as_ref())
                {
                    schedule.forget(Task::SweepKeys);
                }
                session.branch = upload.branch;
                session.end = upload.end;
                upload.error.map_or(Ok(()), Err)?;
                session.has_uploaded = true;
            }
            Outcome::Listed(listed) => listed.update(inventory, now_s),
            Outcome::Merged(step) => step.update(inventory),
            Outcome::BaseWritten { is_written } => {
                schedule.forget(Task::List);
                return Ok(is_written);
            }
            Outcome::BaseVerified { revision, expiry } => {
                let state = expiry
                    .as_ref()
                    .map_or(BaseState::Unsuitable, |_| BaseState::Verified);
                inventory.forget_proofs();
                inventory
                    .bases
                    .entry(revision)
                    .and_modify(|it| it.state = state);
                session.expiry = expiry;
            }
            Outcome::Expired { base } => inventory.record_expiry(base),
            Outcome::Repaired => {
                // The prover follows the full listing, and so finds the new files.
                inventory.listed_all_s = None;
                schedule.forget(Task::List);
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn has_undeleted_keys(end: Option<&Written>) -> bool {
    end.is_some_and(|it| it.undeleted_keys.is_some())
}
