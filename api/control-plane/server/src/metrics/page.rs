//! Writes gauges, counters and histograms in the exposition format.

use prometheus_client::encoding::{DescriptorEncoder, EncodeGaugeValue, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use raft::HistogramSnapshot;
use std::fmt;

/// The page as it is written.
pub(super) struct Page<'a>(pub DescriptorEncoder<'a>);

impl Page<'_> {
    /// The help is a sentence, as the library makes those of what is registered.
    pub fn of<'s>(
        &'s mut self,
        name: &'s str,
        help: &str,
        kind: MetricType,
    ) -> Result<MetricEncoder<'s>, fmt::Error> {
        self.0
            .encode_descriptor(name, &format!("{help}."), None, kind)
    }

    pub fn gauge(&mut self, name: &str, help: &str, value: impl EncodeGaugeValue) -> fmt::Result {
        self.of(name, help, MetricType::Gauge)?.encode_gauge(&value)
    }

    pub fn gauges(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        of: &[(&str, u64)],
    ) -> fmt::Result {
        let mut family = self.of(name, help, MetricType::Gauge)?;
        of.iter().try_for_each(|(which, value)| {
            family
                .encode_family(&[(label, *which)])?
                .encode_gauge(value)
        })
    }

    pub fn counter(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        self.of(name, help, MetricType::Counter)?
            .encode_counter::<NoLabelSet, _, u64>(&value, None)
    }

    pub fn counters(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        of: &[(&str, u64)],
    ) -> fmt::Result {
        let mut family = self.of(name, help, MetricType::Counter)?;
        of.iter().try_for_each(|(which, value)| {
            family
                .encode_family(&[(label, *which)])?
                .encode_counter::<NoLabelSet, _, u64>(value, None)
        })
    }

    pub fn histogram(&mut self, name: &str, help: &str, counted: HistogramSnapshot) -> fmt::Result {
        self.of(name, help, MetricType::Histogram)?
            .encode_histogram::<NoLabelSet>(counted.sum_s, counted.count, &counted.buckets, None)
    }
}
