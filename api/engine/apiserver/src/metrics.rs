//! `/metrics`: the API's own request metrics, and the collectors that the server hands in.
//!
//! Names follow Prometheus' conventions: base units at the end, and `_total` on counters, which the library adds.

mod checks;
mod process;
pub(crate) mod requests;

use crate::catalogs::Catalogs;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::{encode, encode_registry};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

pub(crate) const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

type Labels = Vec<(&'static str, String)>;

/// Upper bounds in seconds: a commit on a local disk is a few milliseconds, a rollout's patience a minute.
const BUCKETS_S: [f64; 14] = [
    0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 15.0, 60.0,
];

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Answered {
    verb: String,
    resource: String,
    code: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByVerb {
    verb: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Rejection {
    priority_level: String,
    reason: &'static str,
}

pub(crate) struct Metrics {
    pub standard: requests::Requests,
    pub checks: checks::Checks,
    registry: Registry,
    requests: Family<Answered, Counter>,
    /// The labels of `requests`, which a `Family` cannot list.
    request_series: Mutex<Vec<Answered>>,
    seconds: Family<ByVerb, Histogram>,
    watches: Gauge,
    rejections: Family<Rejection, Counter>,
}

impl Metrics {
    pub fn new(collectors: Vec<Box<dyn Collector>>) -> Self {
        let mut registry = Registry::default();
        let requests = Family::default();
        registry.register(
            "reckon_api_requests",
            "Completed API requests",
            requests.clone(),
        );
        let constructor: fn() -> Histogram = || Histogram::new(BUCKETS_S);
        let seconds = Family::new_with_constructor(constructor);
        registry.register(
            "reckon_api_request_duration_seconds",
            "Time until the first byte of the response",
            seconds.clone(),
        );
        let watches = Gauge::default();
        registry.register("reckon_api_watches", "Open watches", watches.clone());
        let rejections = Family::default();
        registry.register(
            "reckon_api_flowcontrol_rejected_requests",
            "Requests that flow control answered with 429",
            rejections.clone(),
        );
        for collector in collectors {
            registry.register_collector(collector);
        }
        let standard = requests::Requests::new();
        registry.register_collector(Box::new(standard.clone()));
        Self {
            standard,
            checks: checks::Checks::default(),
            registry,
            requests,
            request_series: Mutex::default(),
            seconds,
            watches,
            rejections,
        }
    }

    /// `took` is `None` for a long-running request.
    pub fn answered(
        &self,
        catalogs: &Catalogs,
        verb: &str,
        resource: String,
        code: u16,
        took: Option<Duration>,
    ) {
        let labels = Answered {
            verb: verb.to_owned(),
            resource,
            code: code.into(),
        };
        let is_new = self.requests.get_or_create(&labels).inc() == 0;
        if is_new {
            self.update_series(catalogs, Some(labels));
        }
        if let Some(took) = took {
            self.seconds
                .get_or_create(&ByVerb {
                    verb: verb.to_owned(),
                })
                .observe(took.as_secs_f64());
        }
    }

    /// Notes a new series, and removes those of deleted resources. That bounds them even on a server that is never scraped.
    fn update_series(&self, catalogs: &Catalogs, new: Option<Answered>) {
        let series = self.request_series.lock();
        let mut series = series.unwrap_or_else(PoisonError::into_inner);
        series.extend(new.filter(|labels| !labels.resource.is_empty()));
        let catalog = catalogs.current();
        self.standard.forget_deleted(&catalog);
        series.retain(|labels| {
            let exists = catalog.by_resource(&labels.resource).is_some();
            if !exists {
                self.requests.remove(labels);
            }
            exists
        });
    }

    pub fn rejected(&self, priority_level: &str, reason: &'static str) {
        let priority_level = priority_level.to_owned();
        let labels = Rejection {
            priority_level,
            reason,
        };
        self.rejections.get_or_create(&labels).inc();
    }

    /// Counts a watch for as long as the guard is held.
    pub fn watch_opened(&self) -> Open {
        Open::new(&self.watches)
    }

    /// `extensions` has each APIService's name, whether it is available, and how often it has stopped being so.
    pub fn print(
        &self,
        catalogs: &Catalogs,
        extensions: &[(String, bool, u64)],
        nominal_seats: Vec<(String, usize)>,
        version: &serde_json::Value,
    ) -> String {
        let (mut current, down, outages) = (
            Registry::default(),
            Family::<Labels, Gauge>::default(),
            Family::<Labels, Gauge>::default(),
        );
        for (name, is_available, count) in extensions {
            let labels = vec![("name", name.clone())];
            down.get_or_create(&labels).set((!is_available).into());
            outages.get_or_create(&labels).set(*count as i64);
        }
        current.register(
            "aggregator_unavailable_apiservice",
            "1 if the APIService is unavailable, else 0",
            down,
        );
        // As a counter, its family would have the same name as that gauge, which OpenMetrics forbids.
        current.register(
            "aggregator_unavailable_apiservice_total",
            "Times that it became unavailable",
            outages,
        );
        let seats = Family::<Labels, Gauge>::default();
        for (level, count) in nominal_seats {
            seats
                .get_or_create(&vec![("priority_level", level)])
                .set(count as i64);
        }
        current.register(
            "apiserver_flowcontrol_nominal_limit_seats",
            "A priority level's share of the concurrent requests",
            seats,
        );
        process::register(&mut current, version);
        self.update_series(catalogs, None);
        let mut text = String::new();
        // Writing into a String fails only if a metric's own printing does.
        let written =
            encode_registry(&mut text, &self.registry).and_then(|()| encode(&mut text, &current));
        debug_assert!(written.is_ok());
        text
    }
}

/// Counts in a gauge while it is held.
pub(crate) struct Open(Gauge);

impl Open {
    fn new(gauge: &Gauge) -> Self {
        gauge.inc();
        Self(gauge.clone())
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.0.dec();
    }
}
