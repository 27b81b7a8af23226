//! The body of a request for a live restore, and its checks.

use super::scope::Scope;
use super::terminating::MAX_WAIT_S;
use super::upload::{Entry, UploadSource};
use apiserver::registry::read_at::Moment;
use eventstore::View;
use serde::Deserialize;
use types::error::StatusError;
use uuid::Uuid;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct RestoreRequest {
    /// A revision or a time.
    pub at: String,
    pub namespace: Option<String>,
    /// `apps/deployments`
    pub resource: Option<String>,
    pub name: Option<String>,
    #[serde(default)]
    pub dry_run: bool,
    /// Lets the reclaim policies delete the data of volumes whose claims the restore removes.
    #[serde(default)]
    pub delete_volume_data: bool,
    /// How long to wait for terminating objects.
    #[serde(default = "max_wait_s")]
    pub wait_seconds: u64,
    /// The id of an interrupted restore to resume.
    pub id: Option<Uuid>,
    /// Only for an upload: where `objects` come from.
    pub source: Option<UploadSource>,
    pub objects: Option<Vec<Entry>>,
}

fn max_wait_s() -> u64 {
    MAX_WAIT_S
}

impl RestoreRequest {
    pub fn parse(body: &[u8]) -> Result<Self, StatusError> {
        let invalid =
            |why: String| StatusError::bad_request(format!("invalid restore request: {why}"));
        let request: Self =
            serde_json::from_slice(body).map_err(|error| invalid(error.to_string()))?;
        if request.wait_seconds > MAX_WAIT_S {
            return Err(invalid(format!("waitSeconds must be at most {MAX_WAIT_S}")));
        }
        Ok(request)
    }
}

/// A name that exists neither now nor in the past is a typo, not a restore with nothing to do.
pub(super) fn check_exists(scope: &Scope, then: &Moment, now: &View) -> Result<(), StatusError> {
    let Some(key) = scope.named() else {
        return Ok(());
    };
    if then.get(&key)?.is_some() || now.get(&key).is_some() {
        return Ok(());
    }
    let (group, plural) = key.resource.rsplit_once('/').unwrap_or(("", &key.resource));
    let mut error = StatusError::not_found(group, plural, &key.name);
    error.message += &format!(", neither now nor at revision {}", then.revision());
    Err(error)
}
