//! `apply --wait` and `--undo-on-failure`: asks for the release's effects, and carries out the verdict of `release_gate`.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use protocol::{ApplyResult, Faults, HealthState, RestoreRequest, UndoSelection};
use release_gate::{Limits, Verdict, Watch};
use tokio::time::{Instant, sleep};

use crate::commands::resource::escape;
use crate::commands::{event_text, live_restore, unseen, why};
use crate::output;
use crate::rest::{Client, RequestError};

pub struct Release<'a> {
    pub client: &'a Client,
    /// None for the cluster.
    pub scope: Option<String>,
    pub revision: u64,
}

/// The last answer of a watch.
struct Outcome {
    faults: Faults,
    quiet_for: Duration,
    quiet_period: Duration,
}

/// Finds out before anything is applied whether the caller can watch the cluster, or only its namespace.
pub async fn scope(client: &Client, namespace: &str) -> Result<Option<String>> {
    let probe = async |namespace| {
        client
            .read_optional::<Faults>(&format!(
                "/reckon/v1/faults?namespace={}",
                escape(namespace)
            ))
            .await
    };
    let (answer, scope) = match probe("").await {
        Err(RequestError::Rejected { code, .. }) if code == 403 => {
            (probe(namespace).await, Some(namespace.to_owned()))
        }
        answer => (answer, None),
    };
    answer?
        .map(|_| scope)
        .context("this server does not support --wait; upgrade it")
}

impl Release<'_> {
    pub async fn watch(self, applied: &ApplyResult, limits: Limits) -> Result<ExitCode> {
        let revision = self.revision;
        let outcome = self.poll(limits).await;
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

    async fn poll(&self, limits: Limits) -> Result<Outcome, RequestError> {
        let path = format!(
            "/reckon/v1/faults?namespace={}&affectedBy={}",
            escape(self.scope.as_deref().unwrap_or_default()),
            self.revision
        );
        let began = Instant::now();
        let mut watch = Watch::new(limits);
        loop {
            let answer = self
                .client
                .read(&format!("{path}&probes={}", watch.needs_probes()))
                .await;
            let elapsed = began.elapsed();
            let Some(pause) = watch.observe(elapsed, answer.as_ref().ok()) else {
                return answer.map(|faults| Outcome {
                    faults,
                    quiet_for: watch.quiet_for(elapsed),
                    quiet_period: watch.quiet_period(),
                });
            };
            sleep(pause).await;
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
        if live_restore::run(self.client, request, &flags, None).await? != ExitCode::SUCCESS {
            output::eprint_line("The undo is incomplete, so the service may not be back.");
            return Ok(());
        }
        let limits = Limits {
            undoes: false,
            ..limits
        };
        let outcome = self
            .poll(limits)
            .await
            .context("failed to check whether the service is back")?;
        output::line("");
        report(&outcome.faults)?;
        output::line(
            match release_gate::verdict(&outcome.faults, self.revision) {
                Verdict::Passed => {
                    "The service is back: the changed objects, and all that depends on them, are as well as before."
                }
                Verdict::Incomplete => {
                    "It is not known whether the service is back, because the check reached a bound."
                }
                _ => "The service is not back.",
            },
        );
        Ok(())
    }
}

/// The diagnoses, and a line for each object that is not as asked.
fn report(faults: &Faults) -> Result<()> {
    if faults
        .groups
        .iter()
        .any(|it| it.state != HealthState::AsAsked)
    {
        output::write(&why::diagnosis::faults(faults))?;
        output::line("");
    } else {
        unseen::print(&faults.unseen);
    }
    for object in release_gate::watched(faults) {
        let state = match object.state {
            HealthState::AsAsked => continue,
            HealthState::InProgress => "is still in progress",
            HealthState::Failed => "has failed",
            HealthState::AtRisk => "is at risk",
            _ => "reports no health",
        };
        let symptom = object
            .symptom
            .map(|it| format!(": {it}"))
            .unwrap_or_default();
        output::line(&output::escape(&format!(
            "{} {state}{symptom}.",
            event_text::key(&object.key)
        )));
    }
    Ok(())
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
