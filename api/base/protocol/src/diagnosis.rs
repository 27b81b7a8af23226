//! What is wrong with an object and which change is behind it, and health over time.

use crate::open_enum::open_enum;
use crate::{Key, Link, LogEvent};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A revision with its time.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Point {
    /// The revision.
    pub revision: u64,
    /// In RFC 3339.
    pub time: String,
}

/// The health of a workload, pod, Service, claim or node at a moment.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Diagnosis {
    /// Null if it is healthy.
    pub symptom: Option<String>,
    /// The start of the symptom.
    pub since: Option<Point>,
    /// The search for the start ended at its bound or at the horizon.
    pub since_or_earlier: bool,
    /// The pod that `reason` and `log` are about.
    pub pod: Option<Key>,
    /// The exit reason, refusal or other report.
    pub reason: Option<String>,
    /// The last lines of the container's run.
    pub log: Vec<String>,
    /// Why the log could not be read.
    pub no_log: Option<String>,
    /// The likeliest first.
    pub causes: Vec<Culprit>,
    /// The caller may not read everything that the object depends on, or some of its history was not searched.
    pub partial: bool,
    /// For a healthy object.
    pub last_outage: Option<HealthSpan>,
}

open_enum! {
    /// Whether the records link a change to a symptom, or only its time does.
    Certainty {
        Recorded = "recorded",
        Suspect = "suspect",
    }
}

/// A change that is, or may be, behind a symptom.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Culprit {
    /// How sure that is.
    pub certainty: Certainty,
    /// What links the two, for people.
    pub evidence: String,
    /// The change, with the relevant fields first.
    pub change: Link,
    /// The command that inverts it.
    pub undo: Option<String>,
}

open_enum! {
    /// How well an object works.
    Health {
        Healthy = "healthy",
        Degraded = "degraded",
        Down = "down",
    }
}

/// A period of equal health.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct HealthSpan {
    /// In a diagnosis, the worst of the period.
    pub health: Health,
    /// At the end of the period.
    pub symptom: String,
    /// Its start.
    pub from: Point,
    /// The start of the next period. Null if it lasts.
    pub to: Option<Point>,
}

/// The health of a workload or a node over time.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct HealthBand {
    /// The object.
    pub key: Key,
    /// Its Helm release or application label, or else its name.
    pub application: String,
    /// Oldest first. Where there is none, the object did not exist.
    pub spans: Vec<HealthSpan>,
    /// Users' changes of the object.
    pub changes: Vec<LogEvent>,
    /// Its earlier versions in the range were not read.
    pub truncated: bool,
}

/// A page of health bands.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct HealthPage {
    /// By resource, namespace and name.
    pub items: Vec<HealthBand>,
    /// The `skip` parameter of the next page.
    pub next: Option<u64>,
    /// The `continue` parameter of the next page, which is cheaper than `skip`. Absent before 0.4.
    #[serde(rename = "continue", skip_serializing_if = "Option::is_none")]
    pub resume: Option<String>,
}
