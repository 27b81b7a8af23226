//! Makes every pass of a restore on a copy of the state, so that an error comes before the first write, and has the result tried for harm.

use std::collections::BTreeSet;

use past::copy_state;
use past::trial::{Findings, Untried};
use restore_rules::Run;
use restore_rules::notes::Notes;
use restore_rules::step::MAX_WAIT_S;
use restore_rules::verdict::report::Report;
use types::error::StatusError;

use super::{Patience, Restore, now};
use crate::sink::Sink;
use crate::terminating::Wait;

impl Restore {
    /// Returns why the sandbox did not run, if it should have.
    pub(super) async fn rehearse(&mut self) -> Result<Option<Untried>, StatusError> {
        let mut rehearsal = self.copy_with(self.run.rehearsal()).await?;
        let last = rehearsal.plan_and_apply().await?;
        let found = rehearsal.find_harm(&last).await;
        self.rights = rehearsal.rights;
        self.try_conflicts(&last).await;
        match found {
            Ok(found) => self.run.add_findings(found),
            Err(why) => return Ok(Some(why)),
        }
        Ok(None)
    }

    /// One answer accepts both an object's conflict and its harm, so the question about a conflict must show that harm.
    async fn try_conflicts(&mut self, last: &Notes) {
        let conflicts = last.open_conflicts();
        if conflicts.is_empty() {
            return;
        }
        // The request that gives the answer reports an error in its own rehearsal.
        let Ok(mut answered) = self
            .copy_with(self.run.rehearsal_reverting(&conflicts))
            .await
        else {
            return;
        };
        let Ok(last) = answered.plan_and_apply().await else {
            return;
        };
        for harm in answered.find_harm(&last).await.unwrap_or_default().harm {
            if conflicts.contains(&harm.culprit) {
                self.run.add_harm_of_conflict(&harm);
            }
        }
    }

    async fn copy_with(&self, run: Run) -> Result<Self, StatusError> {
        let before = match &self.sink {
            Sink::Log(_) => now(&self.call).await?,
            Sink::DryRun(state, _) => state.view().clone(),
        };
        Ok(Self {
            call: self.call.with(self.call.request()),
            rights: self.rights.fork(),
            run,
            sink: Sink::DryRun(Box::new(copy_state(before)), self.call.request()),
            mirrored: None,
            sandbox: self.sandbox.clone(),
            written: BTreeSet::new(),
            wait: Wait::new(MAX_WAIT_S),
            patience: Patience::Rehearsal,
            revisions: Vec::new(),
            is_resumed: false,
            events: 0,
            plans: 0,
            report: Report::default(),
            lines: None,
        })
    }

    /// For a rehearsal that has ended with the notes `last`.
    async fn find_harm(&self, last: &Notes) -> Result<Findings, Untried> {
        let Sink::DryRun(after, _) = &self.sink else {
            unreachable!("a rehearsal is a dry run");
        };
        if last.is_stopped() || self.written.is_empty() {
            return Ok(Findings::default());
        }
        let trial = self.run.trial(&self.written, after.view());
        self.sandbox
            .find_harm(&self.call, &self.rights.viewer, &trial)
            .await
    }
}
