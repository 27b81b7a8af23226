//! The spec of a HorizontalPodAutoscaler (`autoscaling/v2`), as far as decisions read it.

use crate::world::CachedObject;
use serde::Deserialize;
use serde_json::Value;
use types::json::or_default;
use types::quantity::Quantity;

/// kube-controller-manager's `--horizontal-pod-autoscaler-tolerance`.
const DEFAULT_TOLERANCE: f64 = 0.1;
/// kube-controller-manager's `--horizontal-pod-autoscaler-downscale-stabilization`.
const DEFAULT_DOWN_WINDOW_S: i64 = 300;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Spec {
    pub scale_target_ref: Reference,
    min_replicas: Option<i64>,
    pub max_replicas: i64,
    #[serde(deserialize_with = "or_default")]
    pub metrics: Vec<Metric>,
    pub behavior: Option<Behavior>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Reference {
    pub api_version: String,
    pub kind: String,
    pub name: String,
}

/// Validation allows only the source that `type` names.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Metric {
    pub r#type: SourceType,
    #[serde(
        rename = "resource",
        alias = "containerResource",
        alias = "pods",
        alias = "object",
        alias = "external"
    )]
    pub source: Source,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum SourceType {
    Resource,
    ContainerResource,
    Pods,
    Object,
    External,
}

/// The fields of all types of source.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Source {
    /// `cpu` or `memory`.
    pub name: String,
    /// Empty for the whole pod.
    pub container: String,
    pub target: MetricTarget,
    pub metric: MetricName,
    pub described_object: Reference,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct MetricName {
    pub name: String,
    pub selector: Value,
}

/// `average_value` takes precedence, whatever the target's `type` is.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MetricTarget {
    pub average_value: Option<Quantity>,
    pub average_utilization: i64,
    pub value: Option<Quantity>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Behavior {
    pub scale_up: Rules,
    pub scale_down: Rules,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Rules {
    stabilization_window_seconds: Option<i64>,
    pub select_policy: String,
    #[serde(deserialize_with = "or_default")]
    pub policies: Vec<Policy>,
    tolerance: Option<Quantity>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Policy {
    /// `Pods` or `Percent`.
    pub r#type: String,
    pub value: i64,
    pub period_seconds: i64,
}

impl Metric {
    /// Whether it is one value for the whole target, and not one for each pod.
    pub fn is_total(&self) -> bool {
        matches!(self.r#type, SourceType::Object | SourceType::External)
    }
}

impl Spec {
    pub fn read(autoscaler: &CachedObject) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Autoscaler {
            spec: Spec,
        }
        let decoded: Autoscaler = autoscaler.decode(|bytes| serde_json::from_slice(bytes))?;
        Ok(decoded.spec)
    }

    pub fn min_replicas(&self) -> i64 {
        self.min_replicas.unwrap_or(1)
    }

    pub fn within_bounds(&self, replicas: i64) -> i64 {
        replicas.max(self.min_replicas()).min(self.max_replicas)
    }

    /// Whether a ratio of usage to target is too close to 1 to act on.
    pub fn tolerates(&self, ratio: f64) -> bool {
        let tolerance = |rules: Option<&Rules>| {
            let own = rules.and_then(|rules| rules.tolerance.as_ref());
            own.map_or(DEFAULT_TOLERANCE, |own| own.milli_value() as f64 / 1000.0)
        };
        let behavior = self.behavior.as_ref();
        let down = tolerance(behavior.map(|behavior| &behavior.scale_down));
        let up = tolerance(behavior.map(|behavior| &behavior.scale_up));
        (1.0 - down..=1.0 + up).contains(&ratio)
    }

    /// The stabilization windows for scaling up and down.
    pub fn windows_ms(&self) -> (i64, i64) {
        let (up, down) = self.behavior.as_ref().map_or((None, None), |behavior| {
            (
                behavior.scale_up.stabilization_window_seconds,
                behavior.scale_down.stabilization_window_seconds,
            )
        });
        let down = down.unwrap_or(DEFAULT_DOWN_WINDOW_S);
        (up.unwrap_or(0) * 1000, down * 1000)
    }

    pub fn longest_policy_ms(&self) -> i64 {
        let behavior = self.behavior.iter();
        let rules = behavior.flat_map(|behavior| [&behavior.scale_up, &behavior.scale_down]);
        let policies = rules.flat_map(|rules| &rules.policies);
        let longest = policies.map(|policy| policy.period_seconds).max();
        longest.unwrap_or(0) * 1000
    }
}
