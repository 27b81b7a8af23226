//! `apply --wait` and `--undo-on-failure`: asks for the release's effects, and carries out the verdict of `release_gate`.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use protocol::{
    ApplyResult, Broken, Faults, HealthState, Key, RestoreRequest, UndoSelection, Watched,
};
use release_gate::{Allowances, Gate, Limits, Verdict, is_running_job};
use tokio::time::{Instant, sleep};

use crate::commands::health_watch::{Subject, report};
use crate::commands::{event_text, live_restore};
use crate::output;
use crate::rest::{Client, RequestError};

/// The objects that one list names.
const MAX_NAMED: usize = 8;

pub struct Release<'a> {
    subject: Subject<'a>,
    revision: u64,
}

/// The last answer of the gate.
struct Outcome {
    faults: Faults,
    /// The running Jobs that were left out of it.
    left_out: Vec<Key>,
    elapsed: Duration,
}

impl<'a> Release<'a> {
    pub fn new(client: &'a Client, namespace: Option<&str>, revision: u64) -> Self {
        Self {
            subject: Subject::new(client, namespace, format!("affectedBy={revision}")),
            revision,
        }
    }

    pub async fn watch(
        self,
        applied: &ApplyResult,
        limits: Limits,
        allowances: Allowances,
    ) -> Result<ExitCode> {
        let revision = self.revision;
        let mut gate = Gate::new(revision, limits, allowances);
        let outcome = self.poll(&mut gate).await;
        let outcome = outcome
            .with_context(|| format!("failed to watch revision {revision}, which stays applied"))?;

        let is_outside = |own: &str| applied.objects.iter().any(|it| it.namespace != own);
        let is_partial = self.subject.scope().is_some_and(is_outside);
        if let Some(namespace) = self.subject.scope() {
            output::eprint_line(&format!(
                "Only the namespace {namespace} was watched, for lack of rights."
            ));
        }

        let verdict = gate.verdict(&outcome.faults);
        report(&outcome.faults, verdict == Verdict::Passed)?;
        report_broken(&outcome.faults);
        if verdict.is_success() && !is_partial {
            report_success(&outcome, &gate, verdict);
            return Ok(ExitCode::SUCCESS);
        }
        if release_gate::watched(&outcome.faults)
            .iter()
            .any(is_running_job)
        {
            output::eprint_line(
                "To leave out Jobs that are still running, add --ignore-running-jobs.",
            );
        }

        let why_not = match verdict {
            Verdict::Broken => {
                ", because nothing has failed. If what it breaks is meant, add --accept-broken"
            }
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

    async fn poll(&self, gate: &mut Gate) -> Result<Outcome, RequestError> {
        let began = Instant::now();
        loop {
            let mut answer = self.subject.faults(&gate.watch).await;
            let left_out = answer.as_mut().map(|it| gate.leave_out(it));
            let left_out = left_out.unwrap_or_default();

            let elapsed = began.elapsed();
            let pause = gate.observe(elapsed, answer.as_ref().ok());
            let Some(pause) = pause.filter(|_| !self.subject.is_refused(&answer)) else {
                return answer.map(|faults| Outcome {
                    faults,
                    left_out,
                    elapsed,
                });
            };
            sleep(pause).await;
        }
    }

    /// It selects a range of one event, because the undo of a range runs no other program's finalizer.
    async fn undo(self, limits: Limits) -> Result<()> {
        let only = Some(self.revision.to_string());
        let request = RestoreRequest {
            namespace: self.subject.scope().map(str::to_owned),
            undo: Some(UndoSelection {
                since: only.clone(),
                until: only,
                ..UndoSelection::default()
            }),
            ..RestoreRequest::default()
        };
        output::line("");
        let flags = live_restore::Flags::without_questions();
        if live_restore::run(self.subject.client, request, &flags, None, None).await?
            != ExitCode::SUCCESS
        {
            output::eprint_line("The undo is incomplete, so the service may not be back.");
            return Ok(());
        }
        let limits = Limits {
            undoes: false,
            ..limits
        };
        output::line("");
        self.subject.is_back(limits).await.map(drop)
    }
}

fn report_broken(faults: &Faults) {
    for Broken { key, text } in faults.broken.iter().take(MAX_NAMED) {
        let key = event_text::key(key);
        output::line(&output::escape(&format!(
            "This release breaks {key}: {text}."
        )));
    }
    if let more @ 1.. = faults.broken.len().saturating_sub(MAX_NAMED) {
        output::line(&format!("It breaks {more} more."));
    }
}

/// What the gate saw to be ready, and what it could not judge.
fn report_evidence(outcome: &Outcome, watched: &[Watched]) {
    let mut ready = Vec::new();
    let mut silent = Vec::from_iter(&outcome.faults.unjudged);
    for object in watched.iter().filter(|it| it.changed) {
        // A CronJob may not have run yet.
        let has_nothing_to_show = object.key.resource == "batch/cronjobs";
        match object.state {
            HealthState::AsAsked if !has_nothing_to_show => ready.push(&object.key),
            HealthState::AsAsked | HealthState::Unknown => silent.push(&object.key),
            _ => {}
        }
    }

    list("Ready", &ready);
    list("Not judged, for lack of a status", &silent);
    list(
        "Not judged, because they still run",
        &Vec::from_iter(&outcome.left_out),
    );
}

fn list(label: &str, keys: &[&Key]) {
    if keys.is_empty() {
        return;
    }

    let names = Vec::from_iter(keys.iter().take(MAX_NAMED).map(|it| event_text::key(it)));
    let more = match keys.len().saturating_sub(MAX_NAMED) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    output::line(&output::escape(&format!(
        "{label}: {}{more}.",
        names.join(", ")
    )));
}

fn report_success(outcome: &Outcome, gate: &Gate, verdict: Verdict) {
    let watched = release_gate::watched(&outcome.faults);
    report_evidence(outcome, &watched);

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

    let quiet_for = gate.watch.quiet_for(outcome.elapsed);
    let quiet_period = gate.watch.quiet_period();
    if verdict == Verdict::Passed && quiet_for < quiet_period {
        output::eprint_line(&format!(
            "--wait ended after {} s of the quiet period of {} s, so a later failure was not seen.",
            quiet_for.as_secs(),
            quiet_period.as_secs()
        ));
    }
}
