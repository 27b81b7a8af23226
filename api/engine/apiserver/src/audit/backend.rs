//! Where audit events go, and the metrics about them. Without a backend they go to the server's own log, at a limited rate.

use super::{Event, Policy};
use bytes::Bytes;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Events that the server's own log takes in one period. Anybody can cause a refusal.
const MAX_LOGGED_EVENTS: usize = 100;
const LOG_PERIOD: Duration = Duration::from_secs(60);
const SERVER_LOG: &str = "server-log";

pub trait Backend: Send + Sync {
    /// Takes one event as JSON, without waiting. A backend that is full drops it, and counts that.
    fn send(&self, event: Bytes);
}

#[derive(Default)]
pub struct Audit {
    pub(crate) policy: Option<Policy>,
    backends: Vec<Box<dyn Backend>>,
    counters: Counters,
    /// The start of the present period, and the events that were logged in it.
    logged: Mutex<Option<(Instant, usize)>>,
}

impl Audit {
    pub fn new(
        policy: Option<Policy>,
        backends: Vec<Box<dyn Backend>>,
        counters: Counters,
    ) -> Self {
        Self {
            policy,
            backends,
            counters,
            logged: Mutex::default(),
        }
    }

    pub(crate) fn collector(&self) -> Box<dyn Collector> {
        Box::new(self.counters.clone())
    }

    pub(crate) fn emit(&self, event: &Event) {
        self.counters.events.inc();
        if !self.backends.is_empty() {
            let json = Bytes::from(event.to_value().to_string());
            return self.backends.iter().for_each(|it| it.send(json.clone()));
        }
        if self.may_log() {
            tracing::info!(event = %event.to_value(), "refused a request")
        } else {
            self.counters.dropped(SERVER_LOG, "full", 1)
        }
    }

    fn may_log(&self) -> bool {
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        let period = logged.filter(|(start, _)| start.elapsed() < LOG_PERIOD);
        let (start, count) = period.unwrap_or_else(|| (Instant::now(), 0));
        *logged = Some((start, count + 1));
        count < MAX_LOGGED_EVENTS
    }
}

/// Clones share their counts.
#[derive(Clone, Debug, Default)]
pub struct Counters {
    events: Counter,
    dropped: Family<[(&'static str, &'static str); 2], Counter>,
}

impl Counters {
    /// `reason` is `full` or `failed`. Adding 0 makes the series appear, so that an alert sees its first increase.
    pub fn dropped(&self, backend: &'static str, reason: &'static str, events: usize) {
        let labels = [("backend", backend), ("reason", reason)];
        self.dropped.get_or_create(&labels).inc_by(events as u64);
    }

    pub fn count_dropped(&self, backend: &'static str, reason: &'static str) -> u64 {
        let labels = [("backend", backend), ("reason", reason)];
        self.dropped.get_or_create(&labels).get()
    }
}

impl Collector for Counters {
    fn encode(&self, mut encoder: DescriptorEncoder) -> std::fmt::Result {
        let (name, help) = ("reckon_audit_events", "Audit events that were generated.");
        let events = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        self.events.encode(events)?;
        let name = "reckon_audit_dropped_events";
        let help = "Audit events that a backend lost, because its queue was full or it failed.";
        let dropped = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        self.dropped.encode(dropped)
    }
}
