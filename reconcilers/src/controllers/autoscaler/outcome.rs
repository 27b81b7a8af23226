//! What a reading decides: the replica count, the conditions and the warnings. It depends on the spec and the reading alone.

use super::behavior::{self, ABLE_TO_SCALE};
use super::proposal;
use super::reading::{Failure, Reading};
use super::spec::Spec;
use serde_json::{Value, json};
use types::conditions::Condition;

pub const SCALING_ACTIVE: &str = "ScalingActive";

#[derive(Debug, Default)]
pub struct Outcome {
    /// None: the metrics allow no decision.
    pub desired: Option<i64>,
    /// What the metrics ask for, before windows, policies and bounds.
    pub recommended: Option<i64>,
    /// Why it rescales, for the Event.
    pub reason: String,
    /// A later one replaces an earlier one of its type.
    pub conditions: Vec<Condition>,
    pub warnings: Vec<Failure>,
    /// `status.currentMetrics`.
    pub metrics: Value,
}

pub fn found_target() -> Condition {
    let message = "the HPA controller was able to get the target's current scale";
    Condition::new(ABLE_TO_SCALE, "True", "SucceededGetScale", message)
}

impl Outcome {
    pub fn of(spec: &Spec, reading: &Reading) -> Self {
        let current = reading.basis.replicas;
        let mut outcome = Self {
            conditions: vec![found_target()],
            ..Self::default()
        };
        if spec.within_bounds(current) != current {
            outcome.desired = Some(spec.within_bounds(current));
            outcome.reason = if current > spec.max_replicas {
                "Current number of replicas above Spec.MaxReplicas".to_owned()
            } else {
                "Current number of replicas below Spec.MinReplicas".to_owned()
            };
        } else if let Some(failure) = &reading.selector_failure {
            let (reason, message) = match failure.reason.as_str() {
                "SelectorRequired" => (
                    "InvalidSelector",
                    "the HPA target's scale is missing a selector",
                ),
                reason => (reason, failure.message.as_str()),
            };
            outcome.warnings.push(failure.clone());
            outcome.fail(reason, message, failure.message.clone());
        } else if let Some(recommended) = outcome.recommend(spec, reading) {
            let (stabilized, able) = behavior::stabilize(spec, reading, recommended);
            let (desired, limited) = behavior::limit(spec, reading, stabilized);
            outcome.conditions.extend([able, limited]);
            (outcome.recommended, outcome.desired) = (Some(recommended), Some(desired));
        }
        outcome
    }

    /// The highest proposal of the metrics. While one is unavailable, the others may only keep or raise the replica count.
    fn recommend(&mut self, spec: &Spec, reading: &Reading) -> Option<i64> {
        let current = reading.basis.replicas;
        let (mut highest, mut first_error, mut statuses) = (None, None, Vec::new());
        for (metric, sample) in spec.metrics.iter().zip(&reading.metrics) {
            match sample {
                Ok(sample) => {
                    let replicas = proposal::replicas(spec, metric, sample, current);
                    if highest.is_none_or(|(most, _)| most == 0 || replicas > most) {
                        highest = Some((replicas, metric));
                    }
                    statuses.push(proposal::status(metric, sample));
                }
                Err(error) => {
                    let (failure, text) = proposal::failure(metric, error);
                    first_error.get_or_insert((failure.clone(), text));
                    self.warnings.push(failure);
                    statuses.push(json!({"type": ""}));
                }
            }
        }
        self.metrics = Value::Array(statuses);
        if let Some((Failure { reason, message }, text)) = first_error
            && highest.is_none_or(|(replicas, _)| replicas < current)
        {
            let (invalid, all) = (self.warnings.len(), spec.metrics.len());
            self.fail(
                &reason,
                &format!("the HPA was unable to compute the replica count: {message}"),
                format!("invalid metrics ({invalid} invalid out of {all}), first error is: {text}"),
            );
            return None;
        }
        let (replicas, metric) = highest?;
        let name = proposal::name(metric);
        let message =
            format!("the HPA was able to successfully calculate a replica count from {name}");
        let active = Condition::new(SCALING_ACTIVE, "True", "ValidMetricFound", message);
        self.conditions.push(active);
        if replicas > current {
            self.reason = format!("{name} above target");
        } else if replicas < current {
            self.reason = "All metrics below target".to_owned();
        }
        Some(replicas)
    }

    fn fail(&mut self, reason: &str, message: &str, summary: String) {
        let inactive = Condition::new(SCALING_ACTIVE, "False", reason, message);
        self.conditions.push(inactive);
        self.warnings.push(Failure {
            reason: "FailedComputeMetricsReplicas".to_owned(),
            message: summary,
        });
    }

    /// The reading in a few words, for the history.
    pub fn describe(&self, spec: &Spec, reading: &Reading) -> String {
        let metrics = spec.metrics.iter().zip(&reading.metrics);
        let mut parts = Vec::from_iter(metrics.map(|(metric, sample)| match sample {
            Ok(sample) => proposal::describe(metric, sample),
            Err(error) => proposal::failure(metric, error).0.reason,
        }));
        parts.extend(
            reading
                .selector_failure
                .iter()
                .map(|one| one.reason.clone()),
        );
        parts.extend(
            self.recommended
                .map(|replicas| format!("recommends {replicas}")),
        );
        if parts.is_empty() {
            format!(
                "the bounds are {} and {}",
                spec.min_replicas(),
                spec.max_replicas
            )
        } else {
            parts.join("; ")
        }
    }
}
