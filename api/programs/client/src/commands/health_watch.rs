//! Follows the health of some events' objects, and of what depends on them, for the `--wait` of `apply`, `undo` and `restore`.

use std::sync::OnceLock;

use anyhow::{Context, Result};
use protocol::{ChangePage, Faults, HealthState};
use release_gate::{Limits, Verdict, Watch};
use tokio::time::{Instant, sleep};

use crate::commands::resource::escape;
use crate::commands::{event_text, unseen, why};
use crate::output;
use crate::rest::{Client, RequestError};

pub const BACK: &str = "The service is back: the changed objects, and all that depends on them, are as well as before.";
pub const NOT_BACK: &str = "The service is not back.";

/// Fails if the caller may watch neither the cluster nor `namespace`. A search of that namespace's pods needs the same rights, and no
/// diagnosis. Any other trouble is left for the command's own requests to report.
pub async fn require_rights(client: &Client, namespace: &str) -> Result<()> {
    let path = format!(
        "/reckon/v1/changes?resource=pods&namespace={}&limit=1",
        escape(namespace)
    );
    match client.read::<ChangePage>(&path).await {
        Err(error) if error.code() == Some(403) => Err(error).with_context(|| {
            format!("--wait needs the right to the history of the pods in {namespace}")
        }),
        _ => Ok(()),
    }
}

pub struct Subject<'a> {
    pub client: &'a Client,
    /// What is watched if the caller may not watch the cluster.
    namespace: String,
    /// Known from the first answer on. None for the cluster.
    scope: OnceLock<Option<String>>,
    /// The parameters of `/reckon/v1/faults` that name the events.
    query: String,
}

impl<'a> Subject<'a> {
    /// It watches the cluster, or for a caller without that right `namespace`.
    pub fn new(client: &'a Client, namespace: Option<&str>, query: String) -> Self {
        Self {
            client,
            namespace: namespace.unwrap_or("default").to_owned(),
            scope: OnceLock::new(),
            query,
        }
    }

    /// It watches every object of a namespace, or without one of the cluster.
    pub fn all_in(client: &'a Client, namespace: Option<&str>) -> Self {
        Self {
            scope: OnceLock::from(namespace.map(str::to_owned)),
            ..Self::new(client, namespace, String::new())
        }
    }

    /// The namespace to which the answers so far were limited.
    pub fn scope(&self) -> Option<&str> {
        self.scope.get()?.as_deref()
    }

    pub async fn faults(&self, watch: &Watch) -> Result<Faults, RequestError> {
        if let Some(scope) = self.scope.get() {
            return self.ask(scope.as_deref(), watch).await;
        }

        let mut scope = None;
        let mut answer = self.ask(scope, watch).await;
        if self.is_refused(&answer) {
            scope = Some(self.namespace.as_str());
            answer = self.ask(scope, watch).await;
        }
        if answer.is_ok() {
            self.scope.get_or_init(|| scope.map(str::to_owned));
        }
        answer
    }

    /// Whether the caller has lacked the right from the start, so that it is no use to ask again.
    pub fn is_refused(&self, answer: &Result<Faults, RequestError>) -> bool {
        let is_forbidden =
            matches!(answer, Err(RequestError::Rejected { code, .. }) if *code == 403);
        is_forbidden && self.scope.get().is_none()
    }

    async fn ask(&self, scope: Option<&str>, watch: &Watch) -> Result<Faults, RequestError> {
        let path = format!(
            "/reckon/v1/faults?namespace={}&{}&probes={}",
            escape(scope.unwrap_or_default()),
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
        // No release is on trial, so every verdict of guilt means the same.
        let verdict = release_gate::verdict(&faults, 0);
        report(&faults, verdict == Verdict::Passed)?;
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

/// A line for each object that has failed, is in progress or is at risk. The diagnoses come first, unless the wait has passed: they would
/// then be of faults that are over.
pub fn report(faults: &Faults, has_passed: bool) -> Result<()> {
    let mut groups = faults.groups.iter();
    if !has_passed && groups.any(|it| it.state != HealthState::AsAsked) {
        output::write(&why::diagnosis::faults(faults, None))?;
        output::line("");
    } else {
        unseen::print(&faults.unseen);
    }
    for object in release_gate::watched(faults) {
        let state = match object.state {
            HealthState::InProgress => "is still in progress",
            HealthState::Failed => "has failed",
            HealthState::AtRisk => "is at risk",
            _ => continue,
        };
        let symptom = object.symptom.map_or_default(|it| format!(": {it}"));
        output::line(&output::escape(&format!(
            "{} {state}{symptom}.",
            event_text::key(&object.key)
        )));
    }
    Ok(())
}
