//! What is wrong with an object and which change is behind it, and health over time.

use crate::open_enum::open_enum;
use crate::{ChangeType, Key, Link, LogEvent};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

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
    /// Whether it does what its author asked for.
    pub state: HealthState,
    /// Null if it is healthy.
    pub symptom: Option<String>,
    /// The start of the symptom.
    pub since: Option<Point>,
    /// The start of the fault, if that had another symptom at first. `nearby` and `later` are relative to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub onset: Option<Point>,
    /// The search for the start ended at its bound or at the horizon.
    pub since_or_earlier: bool,
    /// The pod that `reason` and `log` are about.
    pub pod: Option<Key>,
    /// The exit reason, refusal or other report.
    pub reason: Option<String>,
    /// The last lines of the container's run.
    pub log: Vec<String>,
    /// The run that `log` is from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<ContainerRun>,
    /// Why the log could not be read.
    pub no_log: Option<String>,
    /// The likeliest first.
    pub causes: Vec<Culprit>,
    /// The caller may not read everything that the object depends on, or some of its history was not searched.
    pub partial: bool,
    /// For a healthy object: the last period in which it was down, or else the last in which it was degraded.
    pub last_outage: Option<HealthSpan>,
    /// From the object to the dependency that failed first, if that is another.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub path: Vec<PathStep>,
    /// The other failing dependencies, each from the object at which it branches off.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub branches: Vec<Vec<PathStep>>,
    /// What to do about it, if anything is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repair: Option<Repair>,
    /// What to do in git, if a manager made the first of `causes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub git: Option<GitRepair>,
    /// If the root is a claim that replaces another: the command that accepts its new volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accept: Option<String>,
    /// Without a recorded cause: the other faults in the namespace, the worst first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub other_faults: Vec<PathStep>,
    /// Without a recorded cause: users' other changes in the namespace around the start of the symptom; newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nearby: Vec<Link>,
    /// Restarts, and changes with the effect of one, that may have brought an earlier change to light; newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub triggers: Vec<Link>,
    /// The changes since the symptom began; newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub later: Vec<Link>,
    /// The revisions since the onset in which a user changed a failing object itself. `later` or `causes` has each.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub own_later: Vec<u64>,
    /// Without a symptom: the last hour's changes of all that the object depends on; newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recent: Vec<Link>,
    /// Without a symptom or a confirmed cause: the rest of the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub elsewhere: Option<Elsewhere>,
    /// New leaders, and servers that went or returned, in the outage or the ten minutes before it; oldest first. Only for a caller who may list the members.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub server_events: Vec<ServerEvent>,
    /// That period has more of them than those nearest to the outage's start.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub more_server_events: bool,
    /// The revision from which history has the candidates, and the changes around them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changes_since: Option<u64>,
    /// What the answer could not see.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unseen: Vec<crate::Unseen>,
}

/// What has failed and changed in the cluster, as far as the caller may read it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Elsewhere {
    /// The newest first.
    pub failed: Vec<FailedRoot>,
    /// Users' last operations, newest first.
    pub operations: Vec<RecentOperation>,
    /// There may be more failed roots, because the search reached a bound.
    pub truncated: bool,
}

/// The dependency that failed first, of some failed objects.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct FailedRoot {
    /// The dependency.
    pub root: PathStep,
    /// The other failed objects whose paths end there.
    pub affected: Vec<Key>,
}

/// A sync, a Helm operation, a kubectl command or a single request.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RecentOperation {
    /// Its newest write, without the fields.
    pub change: Link,
    /// For Helm and kubectl.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<NamedOperation>,
    /// It also wrote other objects that the caller may read.
    pub more_objects: bool,
}

/// A Helm operation or a kubectl command.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct NamedOperation {
    /// For people, such as `Helm upgrade shop v2` or `kubectl apply`.
    pub text: String,
    /// An undo accepts it as `id`.
    pub id: String,
}

/// A new leader, or a server that went or returned.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ServerEvent {
    /// When the leader recorded it.
    pub at: Point,
    /// What happened, for people.
    pub text: String,
}

impl ServerEvent {
    /// None for any other event.
    pub fn of(event: &eventstore::Envelope) -> Option<Self> {
        Some(Self {
            text: event.server_event()?.to_owned(),
            at: Point::of(event),
        })
    }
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
    /// Whether it does what its author asked for.
    pub state: HealthState,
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
    /// The run that `log` is from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<ContainerRun>,
}

/// A run of one of a pod's containers.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ContainerRun {
    /// The container's name.
    pub container: String,
    /// The run before the current one.
    pub previous: bool,
}

impl ContainerRun {
    /// The lines to read from the end of its log.
    pub const TAIL_LINES: i64 = 50;
    /// The most bytes of them.
    pub const TAIL_BYTES: usize = 64 << 10;
    const SHOWN_LINES: usize = 5;

    /// The last lines of a log that differ in more than their digits, such as those of a time.
    pub fn distinct_lines(log: &str) -> Vec<String> {
        let mut seen = BTreeSet::new();
        let lines = log.lines().rev().filter(|line| !line.trim().is_empty());
        let distinct =
            lines.filter(|line| seen.insert(line.replace(|c: char| c.is_ascii_digit(), "")));
        let mut lines = Vec::from_iter(distinct.take(Self::SHOWN_LINES).map(str::to_owned));
        lines.reverse();
        lines
    }
}

open_enum! {
    /// `undo`: a trial or a node's report supports it. `dryRun`: it is untested. `restart`: pods are out of date. `supply`: something is missing.
    RepairKind {
        Undo = "undo",
        DryRun = "dryRun",
        Restart = "restart",
        Supply = "supply",
    }
}

/// The advice for one root.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Repair {
    /// Its sort.
    pub kind: RepairKind,
    /// The reason, for people. An undo has one only if it is for no cause.
    pub reason: String,
    /// To run in this order.
    pub commands: Vec<String>,
    /// What the undo does to objects other than that of the cause.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub also: Vec<SideEffect>,
    /// It takes back only a part of a Helm operation, because the caller may not undo the whole.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
}

/// What an advised undo does to one object.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct SideEffect {
    /// The object.
    pub key: Key,
    /// `created` if the undo brings it back.
    pub change: ChangeType,
}

/// The advice for a change that Argo CD or Flux took from its source.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct GitRepair {
    /// What to do in the source, for people.
    pub step: String,
    /// If the sync deleted something: the command that, after that step, returns data, addresses and generated Secrets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub afterwards: Option<String>,
    /// If an undo is not known to be taken back at once: what may take it back, for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// An object that an event has changed, or a dependant that is worse off since.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Watched {
    /// The object.
    pub key: Key,
    /// Its health.
    pub state: HealthState,
    /// The event has changed it.
    pub changed: bool,
    /// Null if it has none.
    pub symptom: Option<String>,
    /// Its fault is a wait for a node, a volume, an image or a missing object.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub waits: bool,
    /// When one of its containers last ended, if that was after the event and is its fault. In RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_crash: Option<String>,
}

/// A connection or a reference that an event has broken, and that a plan would have reported.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Broken {
    /// The caller, or the object that has the reference.
    pub key: Key,
    /// For people.
    pub text: String,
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
    /// One for each root. The worst come first, and then those that affect the most objects.
    pub groups: Vec<FaultGroup>,
    /// The roots beyond the bound of `groups`, in the same order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub more_roots: Vec<PathStep>,
    /// With `affectedBy`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watched: Option<Vec<Watched>>,
    /// With `affectedBy` and `probes`: how long the probes of the changed workloads, and then of their dependants, take to report a failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub probe_seconds: Option<u64>,
    /// For a healthy namespace: the last hour's changes of all that its workloads depend on.
    pub recent: Vec<Link>,
    /// With `affectedBy`: the changed objects that are still rolling out, or that have a fault and had one before.
    pub unfinished: Vec<Key>,
    /// With `affectedBy`: the changed workloads and dependants that had ready pods before, and have none. Finished Jobs, and those that an
    /// autoscaler has scaled to zero, are left out.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub without_pods: Vec<Key>,
    /// With `affectedBy` alone: what that event has broken, and is still broken.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub broken: Vec<Broken>,
    /// With `affectedBy`: the changed objects that have no health of their own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unjudged: Vec<Key>,
    /// With `affectedBy`: `watched` tells waits and crashes, and `broken` was searched for.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub detailed: bool,
    /// What the answer could not see.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unseen: Vec<crate::Unseen>,
}

/// The faults that have one root.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct FaultGroup {
    /// The object that the diagnosis starts from.
    pub key: Key,
    /// The worst of its objects' states.
    pub state: HealthState,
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
    /// The operation that the change is a part of, if that has other writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<NamedOperation>,
    /// That operation's other changes that can matter, and that count as one with this.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub together: Vec<Link>,
    /// The command that inverts it, if that is the repair.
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

open_enum! {
    /// Whether an object does what its author asked for. `atRisk`: it works, and may stop. `unknown`: nothing reports on it.
    HealthState {
        AsAsked = "asAsked",
        InProgress = "inProgress",
        AtRisk = "atRisk",
        Failed = "failed",
        Unknown = "unknown",
    }
}

impl HealthState {
    /// For people.
    pub fn text(&self) -> &str {
        match self {
            Self::AsAsked => "as asked",
            Self::InProgress => "in progress",
            Self::AtRisk => "at risk",
            other => other.as_str(),
        }
    }

    /// Higher is worse.
    pub fn severity(&self) -> u8 {
        match self {
            Self::AsAsked => 0,
            Self::Unknown | Self::Other(_) => 1,
            Self::AtRisk => 2,
            Self::InProgress => 3,
            Self::Failed => 4,
        }
    }

    /// Whether it does not yet, or no longer, do all that was asked.
    pub fn is_unwell(&self) -> bool {
        matches!(self, Self::InProgress | Self::Failed)
    }

    /// `AsAsked` if there is none.
    pub fn worst(states: impl IntoIterator<Item = Self>) -> Self {
        states
            .into_iter()
            .max_by_key(Self::severity)
            .unwrap_or(Self::AsAsked)
    }
}

/// A period of equal health.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct HealthSpan {
    /// In a diagnosis, the worst of the period.
    pub health: Health,
    /// At the end of the period, by the object's status alone.
    pub state: HealthState,
    /// At the end of the period.
    pub symptom: String,
    /// In a band: the workload was starting, growing or rolling out, and that neither failed nor was replaced, nor took ten minutes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub rollout: bool,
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
    /// The `continue` parameter of the next page, which is cheaper than `skip`.
    #[serde(rename = "continue", skip_serializing_if = "Option::is_none")]
    pub resume: Option<String>,
    /// What the answer could not see.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unseen: Vec<crate::Unseen>,
}
