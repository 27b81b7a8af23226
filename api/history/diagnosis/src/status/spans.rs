//! Joins an object's versions into periods of equal health, and tells an ordinary rollout from an outage.

use super::state::is_rolling_out;
use super::{holds, state, symptom};
use eventstore::Time;
use protocol::{Health, HealthSpan, HealthState, Point};
use serde_json::Value;

/// Kubernetes' default for a Deployment's progress deadline.
const MAX_ROLLOUT_MS: i64 = 600_000;

/// Is given the versions newest first.
pub struct Spans<'a> {
    resource: &'a str,
    /// Newest first.
    spans: Vec<HealthSpan>,
    /// The start of the version that was added last, or else the end of the range.
    later: Time,
    unhealthy: Option<Unhealthy>,
}

/// The unhealthy versions that were added last.
struct Unhealthy {
    /// The index of their newest span.
    first_span: usize,
    end: Time,
    /// Of the version that followed the one that is being added.
    template: Value,
    has_failed: bool,
    began_with_rollout: bool,
}

impl<'a> Spans<'a> {
    pub fn new(resource: &'a str, end: Time) -> Self {
        Self {
            resource,
            spans: Vec::new(),
            later: end,
            unhealthy: None,
        }
    }

    /// `object` held from `from`, at `time`, until `to`. It is null where the object did not exist.
    pub fn prepend(&mut self, object: &Value, time: Time, from: Point, to: Option<Point>) {
        let found = (!object.is_null()).then(|| symptom(self.resource, object));
        let (health, text) = match found {
            None => {
                self.judge_unhealthy(false);
                self.later = time;
                return;
            }
            Some(None) => {
                self.judge_unhealthy(is_rolling_out(self.resource, object));
                (Health::Healthy, String::new())
            }
            Some(Some(symptom)) => {
                self.extend_unhealthy(object);
                symptom
            }
        };
        self.later = time;
        let end = to.as_ref().map(|to| to.revision);
        match self.spans.last_mut() {
            Some(next) if next.health == health && end == Some(next.from.revision) => {
                next.from = from;
            }
            _ => self.spans.push(HealthSpan {
                health,
                state: state(self.resource, object),
                symptom: text,
                rollout: false,
                from,
                to,
            }),
        }
    }

    /// Oldest first.
    pub fn finish(mut self) -> Vec<HealthSpan> {
        self.judge_unhealthy(false);
        self.spans.reverse();
        self.spans
    }

    fn extend_unhealthy(&mut self, object: &Value) {
        let template = &object["spec"]["template"];
        let unhealthy = self.unhealthy.get_or_insert_with(|| Unhealthy {
            first_span: self.spans.len(),
            end: self.later,
            template: template.clone(),
            has_failed: false,
            began_with_rollout: false,
        });
        // A rollout that was replaced before its end was probably a bad one.
        unhealthy.has_failed |= unhealthy.template != *template
            || state(self.resource, object) == HealthState::Failed
            || holds(&object["status"], "ReplicaFailure").is_some();
        unhealthy.began_with_rollout = is_rolling_out(self.resource, object);
    }

    /// `followed_change`: the version before them had a change that its controller had not carried out.
    fn judge_unhealthy(&mut self, followed_change: bool) {
        let Some(unhealthy) = self.unhealthy.take() else {
            return;
        };
        let is_rollout = (followed_change || unhealthy.began_with_rollout)
            && !unhealthy.has_failed
            && unhealthy.end.since_ms(self.later) <= MAX_ROLLOUT_MS;
        for span in &mut self.spans[unhealthy.first_span..] {
            span.rollout = is_rollout;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::DEPLOYMENTS;
    use serde_json::json;

    /// A version is `SECOND IMAGE GENERATION OBSERVED AVAILABLE`, of two replicas.
    fn spans_of(versions: &str, end_s: i64) -> String {
        let mut spans = Spans::new(DEPLOYMENTS, Time::from_s(end_s));
        let mut to = None;
        for version in versions.rsplit(", ") {
            let numbers = Vec::from_iter(version.split(' ').map(|it| it.parse::<i64>().unwrap()));
            let [second, image, generation, observed, available] = numbers[..] else {
                panic!("{version}");
            };
            let object = json!({
                "metadata": {"generation": generation},
                "spec": {"replicas": 2, "template": image},
                "status": {"observedGeneration": observed, "availableReplicas": available},
            });
            let from = Point {
                revision: second as u64,
                ..Point::default()
            };
            let later = to.replace(from.clone());
            spans.prepend(&object, Time::from_s(second), from, later);
        }
        let names = spans.finish().into_iter().map(|span| {
            if span.rollout {
                "rollout".to_owned()
            } else {
                span.health.to_string()
            }
        });
        Vec::from_iter(names).join(" ")
    }

    #[test]
    #[rustfmt::skip]
    fn a_rollout_is_told_from_an_outage() {
        for (case, versions, end_s, expected) in [
            ("a first start", "0 1 1 0 0, 5 1 1 1 1, 9 1 1 1 2", 900, "rollout rollout healthy"),
            ("one under way", "0 1 1 0 0", 60, "rollout"),
            ("one that takes too long", "0 1 1 0 0, 1 1 1 1 0", 900, "down"),
            ("an update", "0 1 1 1 2, 10 2 2 1 2, 11 2 2 2 1, 20 2 2 2 2", 30, "healthy rollout healthy"),
            ("an update that is undone", "0 1 1 1 2, 10 2 2 1 2, 11 2 2 2 1, 20 1 3 2 1, 21 1 3 3 2", 30, "healthy degraded healthy"),
            ("a pod that fails", "0 1 1 1 2, 10 1 1 1 1, 20 1 1 1 2", 30, "healthy degraded healthy"),
            ("an update during an outage", "0 1 1 1 2, 10 1 1 1 0, 15 1 2 1 0, 20 1 2 2 2", 30, "healthy down healthy"),
        ] {
            assert_eq!(spans_of(versions, end_s), expected, "{case}");
        }
    }
}
