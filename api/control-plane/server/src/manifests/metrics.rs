//! The gauge `reckon_manifest_files`.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The values of the label `state`.
const STATES: [&str; 4] = ["applied", "pending", "failed", "superseded"];

/// The number of files in each state. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Metrics(Arc<[AtomicU64; STATES.len()]>);

impl Metrics {
    /// Takes the state of every file.
    pub(super) fn set(&self, states: &[&str]) {
        for (state, gauge) in STATES.iter().zip(&*self.0) {
            let count = states.iter().filter(|it| *it == state).count();
            gauge.store(count as u64, Ordering::Relaxed);
        }
    }
}

impl Collector for Metrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let help = "Files in this server's manifests directory, by state.";
        let mut family =
            encoder.encode_descriptor("reckon_manifest_files", help, None, MetricType::Gauge)?;
        for (state, gauge) in STATES.iter().zip(&*self.0) {
            let count = gauge.load(Ordering::Relaxed);
            family
                .encode_family(&[("state", *state)])?
                .encode_gauge(&count)?;
        }
        Ok(())
    }
}
