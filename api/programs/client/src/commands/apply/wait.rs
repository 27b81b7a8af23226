//! `apply --wait` and `--undo-on-failure`: asks for the release's effects, and carries out the verdict of `release_gate`.

use std::process::ExitCode;

use anyhow::{Context, Result};
use protocol::{ApplyResult, HealthState, RestoreRequest, UndoSelection};
use release_gate::{Limits, Verdict};

use crate::commands::health_watch::{Outcome, Subject, report};
use crate::commands::live_restore;
use crate::output;
use crate::rest::Client;

pub struct Release<'a> {
    pub client: &'a Client,
    /// None for the cluster.
    pub scope: Option<String>,
    pub revision: u64,
}

impl Release<'_> {
    pub async fn watch(self, applied: &ApplyResult, limits: Limits) -> Result<ExitCode> {
        let revision = self.revision;
        let outcome = self.subject().poll(limits).await;
        let outcome = outcome
            .with_context(|| format!("failed to watch revision {revision}, which stays applied"))?;
        let is_outside = |own: &String| applied.objects.iter().any(|it| it.namespace != *own);
        let is_partial = self.scope.as_ref().is_some_and(is_outside);
        if let Some(namespace) = &self.scope {
            output::eprint_line(&format!(
                "Only the namespace {namespace} was watched, for lack of rights."
            ));
        }
        let verdict = release_gate::verdict(&outcome.faults, revision);
        report(&outcome.faults)?;
        if verdict.is_success() && !is_partial {
            report_success(&outcome, verdict);
            return Ok(ExitCode::SUCCESS);
        }
        let why_not = match verdict {
            _ if !limits.undoes => "",
            _ if is_partial => ", because it changed objects outside that namespace",
            Verdict::Guilty => return self.undo(limits).await.map(|()| ExitCode::FAILURE),
            Verdict::OtherCause => ", because another change is the first candidate for the fault",
            Verdict::Incomplete => ", because the check reached a bound",
            _ => ", because nothing shows that it is the cause",
        };
        output::eprint_line(&format!("Revision {revision} stays applied{why_not}."));
        Ok(ExitCode::FAILURE)
    }

    fn subject(&self) -> Subject<'_> {
        Subject {
            client: self.client,
            scope: self.scope.clone(),
            query: format!("affectedBy={}", self.revision),
        }
    }

    /// It selects a range of one event, because the undo of a range runs no other program's finalizer.
    async fn undo(self, limits: Limits) -> Result<()> {
        let only = Some(self.revision.to_string());
        let request = RestoreRequest {
            namespace: self.scope.clone(),
            undo: Some(UndoSelection {
                since: only.clone(),
                until: only,
                ..UndoSelection::default()
            }),
            ..RestoreRequest::default()
        };
        output::line("");
        let flags = live_restore::Flags::without_questions();
        if live_restore::run(self.client, request, &flags, None, None).await? != ExitCode::SUCCESS {
            output::eprint_line("The undo is incomplete, so the service may not be back.");
            return Ok(());
        }
        let limits = Limits {
            undoes: false,
            ..limits
        };
        output::line("");
        self.subject().is_back(limits).await.map(drop)
    }
}

fn report_success(outcome: &Outcome, verdict: Verdict) {
    let watched = release_gate::watched(&outcome.faults);
    let reserve = if outcome.faults.unseen.is_empty() {
        ""
    } else {
        ", as far as was seen"
    };
    output::line(&match verdict {
        Verdict::Passed if watched.iter().all(|it| it.state == HealthState::AsAsked) => {
            format!(
                "The changed objects are healthy, and nothing that depends on them has a new fault{reserve}."
            )
        }
        Verdict::Passed => {
            format!("Nothing that was changed, or that depends on it, has failed{reserve}.")
        }
        _ => format!(
            "No changed object has failed{reserve}. Another change is the first candidate for the fault above."
        ),
    });
    if verdict == Verdict::Passed && outcome.quiet_for < outcome.quiet_period {
        output::eprint_line(&format!(
            "--wait ended after {} s of the quiet period of {} s, so a later failure was not seen.",
            outcome.quiet_for.as_secs(),
            outcome.quiet_period.as_secs()
        ));
    }
}
