//! Turns an agent's reports into proposals, in its name and under its session's epoch.
//!
//! An agent writes only its own Node (`node`, `labels`), the pods bound to it (`pod`, `mirror`), the state of its volumes (`volume`), and Events
//! about them (`event`), as Kubernetes' NodeRestriction has it. `validate` checks what it says, and `queue` holds what waits to be written.

mod csi_drivers;
mod event;
mod expansion;
mod ignored_fields;
mod labels;
mod mirror;
mod node;
mod pod;
mod pod_certificate;
mod queue;
mod slices;
mod validate;
mod volume;

pub(super) use node::{Registration, check_simulated};
pub(super) use queue::{Reports, worker};

use admission::write::Origin;
use apiserver::registry::{self, Plan, Registry, WriteError};
use eventstore::{Actor, Cause, Intent, Key, Object, Rejection, View};
use replica::{ProposeError, Replica};
use std::time::Duration;
use tokio::time::Instant;
use types::write::Operation;

/// One report's write, with its repetitions.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub(super) enum ReportError {
    #[error("{0}")]
    Fenced(String),
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Later(String),
    /// By an admission webhook or policy, or by the failure of a webhook.
    #[error("{0}")]
    Denied(String),
}

impl From<WriteError> for ReportError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Propose(ProposeError::Rejected(rejection @ Rejection::Fenced { .. })) => {
                Self::Fenced(rejection.to_string())
            }
            WriteError::Propose(error @ ProposeError::TooLarge { .. }) => {
                Self::Invalid(error.to_string())
            }
            WriteError::Refused(status) if status.code < 500 && status.code != 429 => {
                Self::Invalid(status.message)
            }
            WriteError::Denied(status) => Self::Denied(status.message),
            other => Self::Later(other.to_string()),
        }
    }
}

/// What a report does to one object.
type Operations = (Intent, Vec<Operation>);

/// Makes the operations from the stored object, if there is one. It is called again after a conflict.
type Decide<'a> = dyn Fn(Option<&Object>) -> Option<Operations> + Sync + 'a;

/// Writes one agent's reports.
#[derive(Clone)]
pub(super) struct Writer {
    registry: Registry,
    replica: Replica,
    node: String,
    epoch: u64,
}

impl Writer {
    pub fn new(registry: Registry, node: &str, epoch: u64) -> Self {
        Self {
            replica: registry.replica().clone(),
            registry,
            node: node.to_owned(),
            epoch,
        }
    }

    /// The event's cause is the version that it replaces, or else the session.
    async fn change(&self, key: &Key, decide: &Decide<'_>) -> Result<(), ReportError> {
        let mut planner = |view: &View| {
            let current = view.get(key);
            let (intent, operations) =
                decide(current.map(AsRef::as_ref)).unwrap_or((Intent::Status, Vec::new()));
            let writes = operations
                .into_iter()
                .map(|operation| self.registry.resolve(key.clone(), operation));
            Ok(Plan {
                intent,
                writes: writes.collect::<Result<_, _>>()?,
                cause: Some(current.map_or(self.epoch, |object| object.revision())),
            })
        };
        let actor = Actor::Agent {
            node: self.node.as_str().into(),
            epoch: self.epoch,
        };
        let writer = registry::Writer {
            origin: Origin::Agent,
            requester: None,
            request: &mut self.replica.request(actor, Cause::default()),
            deadline: Instant::now() + WRITE_TIMEOUT,
            dry_run: false,
        };
        self.registry.write(writer, &mut planner).await?;
        Ok(())
    }
}
