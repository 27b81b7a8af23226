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
    /// In a mirror, if the revision was recorded late: when the source made its change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_time: Option<crate::SourceTime>,
}

impl Point {
    /// The last revision of an event.
    pub fn of(event: &eventstore::Envelope) -> Self {
        Self {
            revision: event.last,
            time: event.time.milli(),
            source_time: crate::SourceTime::of(event),
        }
    }

    /// For people.
    pub fn when(&self) -> String {
        self.source_time
            .as_ref()
            .map_or_else(|| self.time.clone(), ToString::to_string)
    }
}

/// The health of an object at a moment.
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
    /// From the object to the dependency that failed first, if that is another.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub path: Vec<PathStep>,
    /// Restarts that may have brought an earlier change to light; newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub triggers: Vec<Link>,
    /// The changes since the symptom began; newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub later: Vec<Link>,
    /// Without a symptom: the last hour's changes of all that the object depends on; newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recent: Vec<Link>,
    /// What the answer could not see. Absent before 0.4.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unseen: Vec<crate::Unseen>,
}

/// An object on the way from a symptom to its root.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct PathStep {
    /// The object.
    pub key: Key,
    /// How the one before depends on it, for people.
    pub relation: Option<String>,
    /// Whether its fault reaches the one before depends on what a program does.
    pub inferred: bool,
    /// Null if it only passes the fault on.
    pub symptom: Option<String>,
    /// The start of the symptom.
    pub since: Option<Point>,
    /// The pod that `reason` and `log` are about.
    pub pod: Option<Key>,
    /// Its report, unless that is the diagnosis' own.
    pub reason: Option<String>,
    /// Only of the root.
    pub log: Vec<String>,
}

/// All that is unhealthy in a namespace or the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Faults {
    /// The moment.
    pub revision: u64,
    /// The number of objects whose health was read.
    pub checked: usize,
    /// The number of those with a fault.
    pub unhealthy: usize,
    /// One for each root. Those that affect the most objects come first.
    pub groups: Vec<FaultGroup>,
    /// For a healthy namespace: the last hour's changes of all that its workloads depend on.
    pub recent: Vec<Link>,
    /// With `affectedBy`: the changed objects that are still rolling out, or that have a fault and had one before.
    pub unfinished: Vec<Key>,
    /// What the answer could not see. Absent before 0.4.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unseen: Vec<crate::Unseen>,
}

/// The faults that have one root.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct FaultGroup {
    /// The object that the diagnosis starts from.
    pub key: Key,
    /// Its path ends at the root.
    pub diagnosis: Diagnosis,
    /// The other objects whose paths end there.
    pub affected: Vec<PathStep>,
}

open_enum! {
    /// `recorded`: a sandbox or the report of a node has confirmed the change as the cause.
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
    /// Why that may not be enough, for people.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub caveats: Vec<String>,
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
    /// What the answer could not see. Absent before 0.4.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unseen: Vec<crate::Unseen>,
}
