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
        self.run.add_unconfirmed(&rehearsal.run);
        self.rights = rehearsal.rights;
        self.try_answers(&last).await?;
        match found {
            Ok(found) => self.run.add_findings(found),
            Err(why) => return Ok(Some(why)),
        }
        Ok(None)
    }

    /// One answer accepts an object's conflict, its second writer and its harm, so a question about one must show the others.
    async fn try_answers(&mut self, last: &Notes) -> Result<(), StatusError> {
        let conflicts = last.open_conflicts();
        let asked = &conflicts | &last.open_second_writers();
        if asked.is_empty() {
            return Ok(());
        }

        let mut answered = self.copy_with(self.run.rehearsal_reverting(&asked)).await?;
        let last = match answered.plan_and_apply().await {
            Ok(last) => last,
            // A failed read may not fail again, and the answer would then accept what was never shown.
            Err(error) if error.code >= 500 || error.code == 429 => return Err(error),
            // The request that gives the answer reports it in its own rehearsal.
            Err(_) => return Ok(()),
        };

        self.run
            .add_second_writers_of_conflicts(&answered.run, &conflicts);
        for harm in answered.find_harm(&last).await.unwrap_or_default().harm {
            if conflicts.contains(&harm.culprit) {
                self.run.add_harm_of_conflict(&harm);
            } else if asked.contains(&harm.culprit) {
                self.run.add_harm(harm);
            }
        }
        Ok(())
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
