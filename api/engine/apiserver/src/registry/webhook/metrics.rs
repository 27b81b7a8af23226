//! Counts and times the calls of admission webhooks. A webhook's series end when no configuration has its name any more.

use super::{Webhook, WebhookSet};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use std::fmt;
use std::time::Duration;

/// Upper bounds in seconds. 10 s is the default timeout of a webhook, and 30 s the longest.
const BUCKETS_S: [f64; 9] = [0.005, 0.025, 0.1, 0.5, 1.0, 2.5, 5.0, 10.0, 25.0];

#[derive(Clone, Copy)]
pub(in crate::registry) enum Outcome {
    Allowed,
    Denied,
    Failed,
    /// It failed, and `failurePolicy` is `Ignore`.
    Ignored,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByWebhook {
    name: String,
    phase: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByOutcome {
    name: String,
    phase: &'static str,
    outcome: &'static str,
}

/// Cheap to clone.
#[derive(Clone, Debug)]
pub struct WebhookMetrics {
    calls: Family<ByOutcome, Counter>,
    seconds: Family<ByWebhook, Histogram>,
    /// The same with Kubernetes' labels.
    standard: Family<[(&'static str, String); 4], Histogram>,
}

impl Default for WebhookMetrics {
    fn default() -> Self {
        let constructor: fn() -> Histogram = || Histogram::new(BUCKETS_S);
        Self {
            calls: Family::default(),
            standard: Family::new_with_constructor(constructor),
            seconds: Family::new_with_constructor(constructor),
        }
    }
}

impl WebhookMetrics {
    pub(in crate::registry) fn observe(
        &self,
        webhook: &Webhook,
        operation: &str,
        outcome: Outcome,
        took: Duration,
    ) {
        let labels = ByWebhook::of(webhook);
        let is_rejected = matches!(outcome, Outcome::Denied | Outcome::Failed);
        self.standard
            .get_or_create(&labels.standard(operation, is_rejected))
            .observe(took.as_secs_f64());
        self.calls.get_or_create(&labels.with(outcome)).inc();
        self.seconds
            .get_or_create(&labels)
            .observe(took.as_secs_f64());
    }

    pub(in crate::registry) fn forget_removed(&self, before: &WebhookSet, after: &WebhookSet) {
        let kept = Vec::from_iter(after.all().map(|webhook| ByWebhook::of(webhook)));
        let all = before.all().map(|webhook| ByWebhook::of(webhook));
        for labels in all.filter(|labels| !kept.contains(labels)) {
            self.seconds.remove(&labels);
            for operation in ["CREATE", "UPDATE", "DELETE", "CONNECT"] {
                self.standard.remove(&labels.standard(operation, false));
                self.standard.remove(&labels.standard(operation, true));
            }
            for outcome in [
                Outcome::Allowed,
                Outcome::Denied,
                Outcome::Failed,
                Outcome::Ignored,
            ] {
                self.calls.remove(&labels.with(outcome));
            }
        }
    }
}

impl ByWebhook {
    fn of(webhook: &Webhook) -> Self {
        Self {
            name: webhook.name.clone(),
            phase: if webhook.is_mutating {
                "mutating"
            } else {
                "validating"
            },
        }
    }

    fn standard(&self, operation: &str, is_rejected: bool) -> [(&'static str, String); 4] {
        let kind = if self.phase == "mutating" {
            "admit"
        } else {
            self.phase
        };
        [
            ("name", self.name.clone()),
            ("operation", operation.to_owned()),
            ("rejected", is_rejected.to_string()),
            ("type", kind.to_owned()),
        ]
    }

    fn with(&self, outcome: Outcome) -> ByOutcome {
        ByOutcome {
            name: self.name.clone(),
            phase: self.phase,
            outcome: match outcome {
                Outcome::Allowed => "allowed",
                Outcome::Denied => "denied",
                Outcome::Failed => "failed",
                Outcome::Ignored => "ignored",
            },
        }
    }
}

impl Collector for WebhookMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let families: [(&str, &str, &dyn EncodeMetric); 3] = [
            (
                "apiserver_admission_webhook_admission_duration_seconds",
                "Time until an admission webhook answered or failed.",
                &self.standard,
            ),
            (
                "reckon_admission_webhook_calls",
                "Calls of admission webhooks.",
                &self.calls,
            ),
            (
                "reckon_admission_webhook_duration_seconds",
                "Time until an admission webhook answered or failed.",
                &self.seconds,
            ),
        ];
        for (name, help, family) in families {
            family.encode(encoder.encode_descriptor(name, help, None, family.metric_type())?)?;
        }
        Ok(())
    }
}
