//! Follows the health of some events' objects, and of what depends on them, for the `--wait` of `apply`, `undo` and `restore`.

use anyhow::{Context, Result};
use protocol::{Faults, HealthState};
use release_gate::{Limits, Verdict, Watch};
use tokio::time::{Instant, sleep};

use crate::commands::resource::escape;
use crate::commands::{event_text, unseen, why};
use crate::output;
use crate::rest::{Client, RequestError};

pub const BACK: &str = "The service is back: the changed objects, and all that depends on them, are as well as before.";
pub const NOT_BACK: &str = "The service is not back.";

pub struct Subject<'a> {
    pub client: &'a Client,
    /// None for the cluster.
    pub scope: Option<String>,
    /// The parameters of `/reckon/v1/faults` that name the events.
    pub query: String,
}

/// Finds out whether the caller can watch the cluster, or only its namespace.
pub async fn scope(client: &Client, namespace: &str) -> Result<Option<String>> {
    let probe = async |namespace| {
        client
            .read::<Faults>(&format!(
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
    answer?;
    Ok(scope)
}

impl Subject<'_> {
    pub async fn faults(&self, watch: &Watch) -> Result<Faults, RequestError> {
        let path = format!(
            "/reckon/v1/faults?namespace={}&{}&probes={}",
            escape(self.scope.as_deref().unwrap_or_default()),
            self.query,
            watch.needs_probes()
        );
        self.client.read(&path).await
    }

    /// The last answer of a watch.
    async fn poll(&self, limits: Limits) -> Result<Faults, RequestError> {
        let began = Instant::now();
        let mut watch = Watch::new(limits);
        loop {
            let answer = self.faults(&watch).await;
            let Some(pause) = watch.observe(began.elapsed(), answer.as_ref().ok()) else {
                return answer;
            };
            sleep(pause).await;
        }
    }

    /// Watches, and prints whether the service is back.
    pub async fn is_back(&self, limits: Limits) -> Result<bool> {
        let faults = self.poll(limits).await;
        let faults = faults.context("failed to check whether the service is back")?;
        report(&faults)?;
        // No release is on trial, so every verdict of guilt means the same.
        let verdict = release_gate::verdict(&faults, 0);
        output::line(match verdict {
            Verdict::Passed => BACK,
            Verdict::Incomplete => {
                "It is not known whether the service is back, because the check reached a bound."
            }
            _ => NOT_BACK,
        });
        Ok(verdict == Verdict::Passed)
    }
}

/// The diagnoses, and a line for each object that is not as asked.
pub fn report(faults: &Faults) -> Result<()> {
    if faults
        .groups
        .iter()
        .any(|it| it.state != HealthState::AsAsked)
    {
        output::write(&why::diagnosis::faults(faults, None))?;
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
        let symptom = object.symptom.map_or_default(|it| format!(": {it}"));
        output::line(&output::escape(&format!(
            "{} {state}{symptom}.",
            event_text::key(&object.key)
        )));
    }
    Ok(())
}
