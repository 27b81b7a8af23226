//! Sums up the usage of a target's pods for one metric. Pods are grouped by Kubernetes' rules: measured, missing, unready or ignored.

use super::reading::Sample;
use super::spec::Source;
use crate::world::{CachedObject, Pod, PodPhase};
use eventstore::{Text, Time};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use types::json::{entries, items, or_default, text};
use types::pod::{PodCondition, ResourceRequirements};
use uuid::Uuid;

/// After its start a pod's CPU counts only for a window in which it was ready.
const CPU_INITIALIZATION_MS: i64 = 5 * 60_000;
/// A pod whose condition Ready turned false this soon after its start has never been ready.
const INITIAL_READINESS_MS: i64 = 30_000;

/// By node and pod uid, so that a node's report counts only for its own pods.
pub type Usage = BTreeMap<(Text, Uuid), PodUsage>;

#[derive(Clone, Debug)]
pub struct PodUsage {
    /// The end of the window that the CPU rates are averaged over.
    pub time: Time,
    pub window_ms: i64,
    pub containers: Vec<ContainerUsage>,
}

#[derive(Clone, Debug)]
pub struct ContainerUsage {
    pub name: String,
    pub cpu_nanocores: u64,
    pub memory_bytes: u64,
}

/// A pod of the target that is neither failed nor being deleted.
pub struct TargetPod<'a> {
    pub name: &'a str,
    pod: &'a Pod,
    details: Details,
    usage: Option<&'a PodUsage>,
    /// The steps of the clock since the pod started.
    stepped_ms: i64,
}

/// What the world does not keep of a pod.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Details {
    spec: PodSpec,
    status: PodStatus,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PodSpec {
    #[serde(deserialize_with = "or_default")]
    containers: Vec<Container>,
    #[serde(deserialize_with = "or_default")]
    init_containers: Vec<Container>,
    #[serde(deserialize_with = "or_default")]
    resources: ResourceRequirements,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Container {
    name: String,
    restart_policy: Option<String>,
    #[serde(deserialize_with = "or_default")]
    resources: ResourceRequirements,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PodStatus {
    start_time: Option<String>,
    #[serde(deserialize_with = "or_default")]
    conditions: Vec<PodCondition>,
}

/// The error is the text of Kubernetes' Event for a metric that is unavailable.
pub fn take(source: &Source, pods: &[TargetPod], now: Time) -> Result<Sample, String> {
    of_resource(source, pods, now).map_err(|error| match source.target.average_value {
        Some(_) => format!("failed to get {} usage: {error}", source.name),
        None => format!("failed to get {} utilization: {error}", source.name),
    })
}

fn of_resource(source: &Source, pods: &[TargetPod], now: Time) -> Result<Sample, String> {
    if pods.iter().all(|pod| pod.usage.is_none()) {
        return Err(format!(
            "unable to get metrics for resource {}: no metrics returned from resource metrics API",
            source.name
        ));
    }
    let is_utilization = source.target.average_value.is_none();
    let (mut sample, mut request_error) = (Sample::default(), None);
    for pod in pods {
        let group = match pod.usage_of(source) {
            _ if pod.is_pending() => &mut sample.unready,
            None => &mut sample.missing,
            Some(_) if source.name == "cpu" && pod.is_starting(now) => &mut sample.unready,
            Some(usage) => {
                sample.usage = sample.usage.saturating_add(usage);
                &mut sample.measured
            }
        };
        group.count += 1;
        match is_utilization.then(|| pod.request(source)) {
            Some(Ok(request)) => group.requests = group.requests.saturating_add(request),
            Some(Err(error)) => request_error = request_error.or(Some(error)),
            None => {}
        }
    }
    match request_error {
        _ if sample.measured.count == 0 => {
            Err("did not receive metrics for targeted pods (pods might be unready)".to_owned())
        }
        Some(error) => Err(error),
        None if is_utilization && sample.measured.requests == 0 => {
            Err("no metrics returned matched known pods".to_owned())
        }
        None => Ok(sample),
    }
}

impl<'a> TargetPod<'a> {
    /// None for a pod that autoscaling ignores.
    pub fn read(
        world: &crate::world::World,
        cached: &'a CachedObject,
        usage: &'a Usage,
        now: Time,
    ) -> Option<Self> {
        let pod = cached.pod()?;
        if cached.object.is_terminating() || pod.phase == PodPhase::Failed {
            return None;
        }
        let node = pod.node.clone();
        let details: Details = cached.decode(|bytes| serde_json::from_slice(bytes)).ok()?;
        let started = details.status.start_time.as_deref().and_then(Time::parse);
        Some(Self {
            stepped_ms: started.map_or(0, |at| world.rebase(at, cached, now).since_ms(at)),
            name: &cached.object.key.name,
            pod,
            details,
            usage: node.and_then(|node| usage.get(&(node, cached.object.uid()))),
        })
    }

    pub fn is_pending(&self) -> bool {
        self.pod.phase == PodPhase::Pending
    }

    pub fn is_ready(&self) -> bool {
        let mut conditions = self.details.status.conditions.iter();
        self.pod.phase == PodPhase::Running
            && conditions.any(|one| one.name == "Ready" && one.status == "True")
    }

    /// In thousandths. None if the container or the resource is not measured.
    fn usage_of(&self, source: &Source) -> Option<i64> {
        let containers = self.usage?.containers.iter();
        let wanted =
            containers.filter(|one| source.container.is_empty() || one.name == source.container);
        let amounts = wanted.filter_map(|one| match source.name.as_str() {
            "cpu" => Some(one.cpu_nanocores.div_ceil(1_000_000)),
            "memory" => Some(one.memory_bytes.saturating_mul(1000)),
            _ => None,
        });
        let total = amounts.reduce(u64::saturating_add)?;
        Some(i64::try_from(total).unwrap_or(i64::MAX))
    }

    /// Whether its CPU usage may be that of its start, which says nothing about the load.
    fn is_starting(&self, now: Time) -> bool {
        let status = &self.details.status;
        let ready = status.conditions.iter().find(|one| one.name == "Ready");
        let started = status.start_time.as_deref().and_then(Time::parse);
        let (Some(ready), Some(started), Some(usage)) = (ready, started, self.usage) else {
            return true;
        };
        let changed = ready.last_transition_time.as_deref().and_then(Time::parse);
        let (changed, is_unready) = (changed.unwrap_or_default(), ready.status == "False");
        if now.since_ms(started) - self.stepped_ms < CPU_INITIALIZATION_MS {
            is_unready || usage.time < changed.plus_ms(usage.window_ms)
        } else {
            is_unready && changed.since_ms(started) < INITIAL_READINESS_MS
        }
    }

    /// In thousandths.
    fn request(&self, source: &Source) -> Result<i64, String> {
        let (spec, pod) = (&self.details.spec, self.name);
        let (resource, container) = (source.name.as_str(), &source.container);
        if container.is_empty() && !spec.resources.requests.is_empty() {
            return match self.pod.requests.0.get(resource) {
                Some(milli) if resource == "cpu" => Ok(*milli),
                Some(units) => Ok(units.saturating_mul(1000)),
                None => Err(format!(
                    "missing pod-level request for {resource} in Pod {pod}"
                )),
            };
        }
        let sidecars = spec.init_containers.iter();
        let sidecars = sidecars.filter(|one| one.restart_policy.as_deref() == Some("Always"));
        let all = spec.containers.iter().chain(sidecars);
        let mut total = None;
        for one in all.filter(|one| container.is_empty() || one.name == *container) {
            let request = one.resources.requests.get(resource).ok_or_else(|| {
                let name = &one.name;
                format!("missing request for {resource} in container {name} of Pod {pod}")
            })?;
            total = Some(request.milli_value().saturating_add(total.unwrap_or(0)));
        }
        total.ok_or_else(|| format!("container {container} not found in Pod {pod}"))
    }
}

/// A LabelSelector as Go's `%+v` prints it.
pub fn go_selector(selector: &Value) -> String {
    if selector.is_null() {
        return "nil".to_owned();
    }
    let labels = entries(&selector["matchLabels"]);
    let mut labels = Vec::from_iter(labels.map(|(key, value)| format!("{key}: {},", text(value))));
    labels.sort();
    let expressions = items(&selector["matchExpressions"]).iter().map(|one| {
        let (key, operator) = (text(&one["key"]), text(&one["operator"]));
        let values = Vec::from_iter(items(&one["values"]).iter().map(text)).join(" ");
        format!("LabelSelectorRequirement{{Key:{key},Operator:{operator},Values:[{values}],}},")
    });
    format!(
        "&LabelSelector{{MatchLabels:map[string]string{{{}}},MatchExpressions:[]LabelSelectorRequirement{{{}}},}}",
        labels.concat(),
        Vec::from_iter(expressions).concat()
    )
}
