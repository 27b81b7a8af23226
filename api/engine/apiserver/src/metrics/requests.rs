//! kube-apiserver's metrics of requests, with its labels and the buckets that the usual rules name.

use super::{Labels, Open};
use kinds::catalog::Catalog;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const DURATION_BUCKETS_S: [f64; 13] = [
    0.005, 0.025, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 4.0, 5.0, 10.0, 30.0, 60.0,
];
/// In hours, up to a year.
const EXPIRY_BUCKETS_H: [f64; 12] = [
    0.0, 0.5, 1.0, 6.0, 12.0, 24.0, 48.0, 96.0, 168.0, 720.0, 2_160.0, 8_640.0,
];

/// The labels of a request. Only what is served becomes one, because a client can ask for any path.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Route {
    /// The group, the version and the plural.
    pub resource: Option<[String; 3]>,
    pub subresource: &'static str,
    pub scope: &'static str,
    pub verb: &'static str,
}

pub(crate) struct Answer {
    pub code: u16,
    pub is_dry_run: bool,
    pub is_deprecated: bool,
    /// This server refused it under load, or ran out of time.
    pub is_terminated: bool,
    /// All of its time, and the part that it waited in a queue or for webhooks. None for a long-running request.
    pub took: Option<(Duration, Duration)>,
    pub bytes: Option<u64>,
}

#[derive(Debug, Default)]
struct Series {
    /// By `dry_run` and `code`.
    answered: BTreeMap<(&'static str, u16), u64>,
    terminated: BTreeMap<u16, u64>,
    /// By `dry_run`.
    durations: BTreeMap<&'static str, Histogram>,
    own_durations: Option<Histogram>,
    sizes: Option<Histogram>,
    long_running: Option<Gauge>,
    is_deprecated: bool,
}

/// Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Requests {
    series: Arc<Mutex<BTreeMap<Route, Series>>>,
    /// Reads, and writes.
    in_flight: [Gauge; 2],
    pub certificate_lifetimes: Histogram,
}

impl Requests {
    pub fn new() -> Self {
        Self {
            series: Arc::default(),
            in_flight: Default::default(),
            certificate_lifetimes: Histogram::new(EXPIRY_BUCKETS_H.map(|hours| hours * 3_600.0)),
        }
    }

    fn series(&self) -> MutexGuard<'_, BTreeMap<Route, Series>> {
        self.series.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn in_flight(&self, is_write: bool) -> Open {
        Open::new(&self.in_flight[usize::from(is_write)])
    }

    /// A successful long-running request counts as open while the result is held.
    pub fn answered(&self, route: Route, answer: &Answer) -> Option<Open> {
        let (mut all, is_read) = (self.series(), matches!(route.verb, "GET" | "LIST"));
        let (series, dry_run) = (
            all.entry(route).or_default(),
            if answer.is_dry_run { "All" } else { "" },
        );
        *series.answered.entry((dry_run, answer.code)).or_default() += 1;
        series.is_deprecated = answer.is_deprecated;
        if answer.is_terminated {
            *series.terminated.entry(answer.code).or_default() += 1;
        }
        let Some((took, waited)) = answer.took else {
            return (answer.code == 200)
                .then(|| Open::new(series.long_running.get_or_insert_default()));
        };
        let seconds = || Histogram::new(DURATION_BUCKETS_S);
        series
            .durations
            .entry(dry_run)
            .or_insert_with(seconds)
            .observe(took.as_secs_f64());
        series
            .own_durations
            .get_or_insert_with(seconds)
            .observe(took.saturating_sub(waited).as_secs_f64());
        if let Some(bytes) = answer.bytes.filter(|_| is_read) {
            series
                .sizes
                .get_or_insert_with(|| Histogram::new(exponential_buckets(1e3, 10.0, 7)))
                .observe(bytes as f64);
        }
        None
    }

    pub fn forget_deleted(&self, catalog: &Catalog) {
        let is_served = |[group, version, plural]: &[String; 3]| {
            catalog.by_plural(group, version, plural).is_some()
                || catalog.virtual_by_plural(group, version, plural).is_some()
        };
        self.series()
            .retain(|route, _| route.resource.as_ref().is_none_or(is_served));
    }
}

/// A route's series of one family, each with its further labels.
type Samples = Vec<(Labels, Box<dyn EncodeMetric>)>;

fn samples<M: EncodeMetric + 'static>(all: impl IntoIterator<Item = (Labels, M)>) -> Samples {
    all.into_iter()
        .map(|(labels, metric)| (labels, Box::new(metric) as _))
        .collect()
}

fn single<M: EncodeMetric + Clone + 'static>(metric: &Option<M>) -> Samples {
    samples(metric.clone().map(|metric| (Vec::new(), metric)))
}

type Family = (
    &'static str,
    &'static str,
    MetricType,
    fn(&Series) -> Samples,
);

const FAMILIES: [Family; 6] =
    [
        (
            "apiserver_request",
            "Answered requests.",
            MetricType::Counter,
            |it| {
                let labels = |(dry_run, code): &(&str, u16)| {
                    vec![("code", code.to_string()), ("dry_run", dry_run.to_string())]
                };
                samples(
                    it.answered
                        .iter()
                        .map(|(key, count)| (labels(key), ConstCounter::new(*count))),
                )
            },
        ),
        (
            "apiserver_request_terminations",
            "Requests that flow control refused, or that timed out.",
            MetricType::Counter,
            |it| {
                samples(it.terminated.iter().map(|(code, count)| {
                    (vec![("code", code.to_string())], ConstCounter::new(*count))
                }))
            },
        ),
        (
            "apiserver_request_duration_seconds",
            "Time until the response begins.",
            MetricType::Histogram,
            |it| {
                samples(
                    it.durations.iter().map(|(dry_run, all)| {
                        (vec![("dry_run", dry_run.to_string())], all.clone())
                    }),
                )
            },
        ),
        (
            "apiserver_request_sli_duration_seconds",
            "The same without queueing and admission webhooks.",
            MetricType::Histogram,
            |it| single(&it.own_durations),
        ),
        (
            "apiserver_response_sizes",
            "Bytes of the responses to reads that are not streamed.",
            MetricType::Histogram,
            |it| single(&it.sizes),
        ),
        (
            "apiserver_longrunning_requests",
            "Open watches, logs and proxied responses.",
            MetricType::Gauge,
            |it| single(&it.long_running),
        ),
    ];

impl Route {
    fn resource_labels(&self) -> Labels {
        let [group, version, plural] = self.resource.clone().unwrap_or_default();
        vec![
            ("group", group),
            ("version", version),
            ("resource", plural),
            ("subresource", self.subresource.to_owned()),
        ]
    }
}

impl Collector for Requests {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        for (name, help, kind, samples) in FAMILIES {
            // Requests must not wait for the encoding.
            let all = Vec::from_iter(
                self.series()
                    .iter()
                    .map(|(route, series)| (route.clone(), samples(series))),
            );
            let mut family = encoder.encode_descriptor(name, help, None, kind)?;
            for (route, samples) in all {
                let more = [
                    ("component", "apiserver"),
                    ("scope", route.scope),
                    ("verb", route.verb),
                ];
                for (mut labels, metric) in samples {
                    labels.extend(
                        route
                            .resource_labels()
                            .into_iter()
                            .chain(more.map(|(name, value)| (name, value.to_owned()))),
                    );
                    labels.sort();
                    metric.encode(family.encode_family(&labels)?)?;
                }
            }
        }
        let mut deprecated = Vec::from_iter(
            self.series()
                .iter()
                .filter(|(_, it)| it.is_deprecated)
                .map(|(route, _)| route.resource_labels()),
        );
        deprecated.dedup();
        let mut family = encoder.encode_descriptor(
            "apiserver_requested_deprecated_apis",
            "1 for each that was requested.",
            None,
            MetricType::Gauge,
        )?;
        deprecated
            .iter()
            .try_for_each(|labels| ConstGauge::new(1_i64).encode(family.encode_family(labels)?))?;
        let mut family = encoder.encode_descriptor(
            "apiserver_current_inflight_requests",
            "Requests being served.",
            None,
            MetricType::Gauge,
        )?;
        for (kind, count) in ["readOnly", "mutating"].into_iter().zip(&self.in_flight) {
            count.encode(family.encode_family(&[("request_kind", kind)])?)?;
        }
        let (name, help) = (
            "apiserver_client_certificate_expiration_seconds",
            "Remaining lifetime of each request's client certificate.",
        );
        self.certificate_lifetimes.encode(encoder.encode_descriptor(
            name,
            help,
            None,
            MetricType::Histogram,
        )?)
    }
}
