//! Turns an agent's reports into proposals, in its name and under its session's epoch.
//!
//! An agent writes only its own Node (`node`, `labels`), the pods bound to it (`pod`), and Events about both (`event`), as
//! Kubernetes' NodeRestriction has it. `validate` checks what it says, and `queue` holds what waits to be written.

mod event;
mod labels;
mod node;
mod pod;
mod queue;
mod validate;

pub(super) use node::check_simulated;
pub(super) use queue::worker;

use eventstore::{
    Actor, Body, BodyError, Cause, Change, Expectation, Expected, Intent, Key, Object, Rejection,
    What,
};
use replica::{Draft, ProposeError, Replica};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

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
}

impl From<ProposeError> for ReportError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Rejected(rejection @ Rejection::Fenced { .. }) => {
                Self::Fenced(rejection.to_string())
            }
            error @ ProposeError::TooLarge { .. } => Self::Invalid(error.to_string()),
            other => Self::Later(other.to_string()),
        }
    }
}

impl From<BodyError> for ReportError {
    fn from(error: BodyError) -> Self {
        Self::Invalid(error.to_string())
    }
}

/// Writes one agent's reports.
#[derive(Clone)]
pub(super) struct Writer {
    replica: Replica,
    node: String,
    actor: Actor,
    epoch: u64,
}

impl Writer {
    pub fn new(replica: Replica, node: &str, epoch: u64) -> Self {
        Self {
            replica,
            node: node.to_owned(),
            actor: Actor::Agent {
                node: node.into(),
                epoch,
            },
            epoch,
        }
    }

    /// Reads, proposes, and reads afresh when the object has moved, until it is done or time is up.
    async fn change<F>(&self, key: &Key, decide: F) -> Result<(), ReportError>
    where
        F: Fn(Option<&Arc<Object>>) -> Result<Option<(Intent, Change)>, ReportError>,
    {
        let deadline = Instant::now() + WRITE_TIMEOUT;
        let mut request = self.replica.request(
            self.actor.clone(),
            Cause {
                revision: self.epoch,
                round: 0,
            },
        );
        let mut view = self.replica.view();
        loop {
            let current = view.get(key);
            let Some((intent, change)) = decide(current)? else {
                return Ok(());
            };
            let expected = current.map_or(Expected::Absent, |object| {
                Expected::Revision(object.revision())
            });
            request.cause.revision = current.map_or(self.epoch, |object| object.revision());
            let mut expectations = vec![Expectation {
                key: key.clone(),
                is: expected,
            }];
            if current.is_none() {
                expectations.extend(eventstore::namespace_of(key).map(|key| Expectation {
                    key,
                    is: Expected::Living,
                }));
            }
            let draft = Draft::objects(intent, expectations, vec![change]);
            match self.replica.propose(&mut request, draft, deadline).await {
                Ok(_) => return Ok(()),
                Err(ProposeError::Rejected(Rejection::Expectation {
                    key: moved,
                    current,
                    ..
                })) if moved == *key => {
                    let revision = current.unwrap_or(0);
                    view = self
                        .replica
                        .not_older_than(revision, deadline)
                        .await
                        .map_err(|late| ReportError::Later(late.to_string()))?;
                }
                // Its namespace is gone or going: nothing is to be written there any more.
                Err(ProposeError::Rejected(Rejection::Expectation { .. })) => return Ok(()),
                Err(error) => return Err(error.into()),
            }
        }
    }
}

fn create(key: &Key, value: &Value) -> Result<Option<(Intent, Change)>, ReportError> {
    let what = What::Put {
        body: Body::cut(value)?,
        delete_grace_s: None,
    };
    let key = key.clone();
    Ok(Some((Intent::Create, Change { key, what })))
}

/// A Put of what has changed; None when nothing has.
fn put(
    object: &Object,
    value: &Value,
    intent: Intent,
) -> Result<Option<(Intent, Change)>, ReportError> {
    let body = Body::cut(value)?;
    if body == object.body() {
        return Ok(None);
    }
    Ok(Some((
        intent,
        Change {
            key: object.key.clone(),
            what: What::Put {
                body,
                delete_grace_s: None,
            },
        },
    )))
}
