//! Whether a Job has finished, for the controllers that only look at it from outside.

use crate::world::CachedObject;
use eventstore::Time;
use serde::Deserialize;
use types::json::or_default;
use types::k8s_openapi::api::batch::v1::{JobCondition, JobStatus};
use types::k8s_openapi::apimachinery::pkg::apis::meta::v1 as meta;

pub const COMPLETE: &str = "Complete";
pub const FAILED: &str = "Failed";

/// A Job without its template.
#[derive(Deserialize)]
pub struct Summary {
    #[serde(default, deserialize_with = "or_default")]
    pub spec: Spec,
    #[serde(default, deserialize_with = "or_default")]
    pub status: JobStatus,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Spec {
    pub ttl_seconds_after_finished: Option<i32>,
}

impl Summary {
    pub fn of(job: &CachedObject) -> Result<Self, String> {
        job.decode(|json| serde_json::from_slice(json))
    }
}

/// The condition Complete or Failed, if one is True.
pub fn condition(status: &JobStatus) -> Option<&JobCondition> {
    let mut conditions = status.conditions.iter().flatten();
    conditions.find(|one| one.status == "True" && [COMPLETE, FAILED].contains(&&*one.type_))
}

pub fn time(field: Option<&meta::Time>) -> Option<Time> {
    field.map(|time| Time::from_ms(time.0.as_millisecond()))
}
