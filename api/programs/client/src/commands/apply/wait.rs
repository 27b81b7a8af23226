//! `apply --wait` and `--undo-on-failure`. A rollout looks like a fault until it is done, so a fault counts once the time is over.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use protocol::{
    ApplyResult, Certainty, FaultGroup, Faults, RestoreRequest, UndoSelection, UnseenReason,
};
use tokio::time::{Instant, sleep};

use crate::commands::resource::escape;
use crate::commands::{event_text, live_restore, unseen, why};
use crate::output;
use crate::rest::{Client, RequestError};

const INTERVAL: Duration = Duration::from_secs(2);
/// All must stay healthy for this long, because a container is ready until it crashes, and its clients notice later still.
const STEADY: Duration = Duration::from_secs(15);

pub struct Watch<'a> {
    pub client: &'a Client,
    /// None for the cluster.
    pub scope: Option<String>,
    pub revision: u64,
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

fn is_well(faults: &Faults) -> bool {
    faults.unhealthy == 0
        && faults.unfinished.is_empty()
        && faults
            .unseen
            .iter()
            .all(|it| it.reason != UnseenReason::Limit)
}

impl Watch<'_> {
    pub async fn run(self, applied: &ApplyResult, wait_s: u64, undoes: bool) -> Result<ExitCode> {
        let revision = self.revision;
        let faults = self
            .poll(Duration::from_secs(wait_s))
            .await
            .with_context(|| format!("failed to watch revision {revision}, which stays applied"))?;
        let is_partial = self
            .scope
            .as_ref()
            .is_some_and(|own| applied.objects.iter().any(|it| it.namespace != *own));
        if let Some(namespace) = &self.scope {
            output::eprint_line(&format!(
                "Only the namespace {namespace} was watched, for lack of rights."
            ));
        }
        if is_well(&faults) && !is_partial {
            let reserve = if faults.unseen.is_empty() {
                ""
            } else {
                ", as far as was seen"
            };
            output::line(&format!(
                "The changed objects are healthy, and nothing that depends on them has a new fault{reserve}."
            ));
            unseen::print(&faults.unseen);
            return Ok(ExitCode::SUCCESS);
        }
        output::write(&why::diagnosis::faults(&faults))?;
        faults.unfinished.iter().for_each(|it| {
            output::line(&output::escape(&format!(
                "{} is still rolling out, or was unhealthy before.",
                event_text::key(it)
            )))
        });
        let has_other_cause = |group: &FaultGroup| {
            group.diagnosis.causes.iter().any(|it| {
                it.certainty == Certainty::Recorded && it.change.event.revision != revision
            })
        };
        let why_not = match () {
            () if !undoes => "",
            () if is_partial => ", because it changed objects outside that namespace",
            () if faults.groups.is_empty() => ", because no new fault was found",
            () if faults.groups.iter().all(has_other_cause) => {
                ", because the new faults have another cause"
            }
            () => return self.undo().await.map(|_| ExitCode::FAILURE),
        };
        output::eprint_line(&format!("Revision {revision} stays applied{why_not}."));
        Ok(ExitCode::FAILURE)
    }

    /// The last answer.
    async fn poll(&self, patience: Duration) -> Result<Faults, RequestError> {
        let path = format!(
            "/reckon/v1/faults?namespace={}&affectedBy={}",
            escape(self.scope.as_deref().unwrap_or_default()),
            self.revision
        );
        let (began, mut well_since) = (Instant::now(), None);
        loop {
            let answer = self.client.read(&path).await;
            well_since = answer
                .as_ref()
                .is_ok_and(is_well)
                .then(|| well_since.unwrap_or_else(Instant::now));
            if well_since.map_or(began.elapsed() >= patience, |it| {
                it.elapsed() >= STEADY.min(patience)
            }) {
                return answer;
            }
            sleep(INTERVAL).await;
        }
    }

    /// It selects a range of one event, because the undo of a range runs no other program's finalizer.
    async fn undo(self) -> Result<ExitCode> {
        let only = Some(self.revision.to_string());
        let undo = Some(UndoSelection {
            since: only.clone(),
            until: only,
            ..UndoSelection::default()
        });
        output::line("");
        live_restore::run(
            self.client,
            RestoreRequest {
                namespace: self.scope,
                undo,
                ..RestoreRequest::default()
            },
            &live_restore::Flags::without_questions(),
            None,
        )
        .await
    }
}
