//! Applies the stabilization windows, the scaling policies and the bounds to a recommendation, as of a reading's time.

use super::reading::Reading;
use super::spec::{Policy, Rules, Spec};
use types::conditions::{Condition, status_of};

pub const ABLE_TO_SCALE: &str = "AbleToScale";
const SCALING_LIMITED: &str = "ScalingLimited";

/// Scales up no further than the lowest recommendation in the upward window, and down no further than the highest in the downward one.
pub fn stabilize(spec: &Spec, reading: &Reading, recommended: i64) -> (i64, Condition) {
    let within = |window_ms: i64| {
        let earlier = reading.recommendations.iter();
        let recent = earlier.filter(move |one| one.until > reading.time.saturating_sub(window_ms));
        recent.map(|one| one.replicas)
    };
    let (current, (up_ms, down_ms)) = (reading.basis.replicas, spec.windows_ms());
    let highest = within(down_ms).fold(recommended, i64::max);
    let stabilized = match spec.behavior {
        Some(_) => current.clamp(within(up_ms).fold(recommended, i64::min), highest),
        None => highest,
    };
    let (reason, message) = if stabilized == recommended {
        ("ReadyForNewScale", "recommended size matches current size")
    } else if stabilized < recommended {
        (
            "ScaleUpStabilized",
            "recent recommendations were lower than current one, applying the lowest recent recommendation",
        )
    } else {
        (
            "ScaleDownStabilized",
            "recent recommendations were higher than current one, applying the highest recent recommendation",
        )
    };
    (
        stabilized,
        Condition::new(ABLE_TO_SCALE, "True", reason, message),
    )
}

/// The replica count nearest to `wanted` that the policies and the bounds allow.
pub fn limit(spec: &Spec, reading: &Reading, wanted: i64) -> (i64, Condition) {
    let current = reading.basis.replicas;
    let (least, most) = match &spec.behavior {
        Some(behavior) => (
            current - allowed_change(&behavior.scale_down, reading, -1),
            current + allowed_change(&behavior.scale_up, reading, 1),
        ),
        None => (0, (2 * current).max(4)),
    };
    let (min, max) = (spec.min_replicas(), spec.max_replicas);
    let (desired, reason, message) = if wanted > most && most < max {
        (
            most,
            "ScaleUpLimit",
            "the desired replica count is increasing faster than the maximum scale rate",
        )
    } else if wanted > max {
        (
            max,
            "TooManyReplicas",
            "the desired replica count is more than the maximum replica count",
        )
    } else if wanted < least && least > min {
        (
            least,
            "ScaleDownLimit",
            "the desired replica count is decreasing faster than the maximum scale rate",
        )
    } else if wanted < min {
        (
            min,
            "TooFewReplicas",
            "the desired replica count is less than the minimum replica count",
        )
    } else {
        (
            wanted,
            "DesiredWithinRange",
            "the desired count is within the acceptable range",
        )
    };
    let status = status_of(desired != wanted);
    (
        desired,
        Condition::new(SCALING_LIMITED, status, reason, message),
    )
}

/// How many replicas may be added (`direction` 1) or removed (-1) now. Each policy counts from the replicas at the start of its period.
fn allowed_change(rules: &Rules, reading: &Reading, direction: i64) -> i64 {
    let current = reading.basis.replicas;
    let of_policy = |policy: &Policy| {
        let since = reading.time - policy.period_seconds * 1000;
        let recent = reading.rescales.iter().filter(|one| one.time > since);
        let start = current - recent.map(|one| one.to - one.from).sum::<i64>();
        let share = policy.value as f64 / 100.0;
        let limit = match (policy.r#type.as_str(), direction) {
            ("Pods", _) => start + direction * policy.value,
            (_, 1) => (start as f64 * (1.0 + share)).ceil().max(1.0) as i64,
            _ => (start as f64 * (1.0 - share)) as i64,
        };
        (limit - current) * direction
    };
    let changes = rules.policies.iter().map(of_policy);
    let chosen = match rules.select_policy.as_str() {
        "Disabled" => None,
        "Min" => changes.min(),
        _ => changes.max(),
    };
    chosen.unwrap_or(0).max(0)
}
