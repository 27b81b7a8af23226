//! What the agent counts and times as it works. `node::monitoring` renders it.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Prometheus' default buckets in seconds, and two above the threshold of the usual alert on pod workers.
const DURATION_BUCKETS: [f64; 13] = [
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 60.0, 300.0,
];

pub type Instruments = Shared<Figures>;
/// Of one pod, by container name and type of probe.
pub type ProbeCounts = Shared<BTreeMap<(String, String), ProbeFigures>>;

#[derive(Default)]
pub struct Shared<T>(Mutex<T>);

impl<T> Shared<T> {
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Default)]
pub struct Figures {
    /// Of listing the runtime's containers.
    pub list_durations: Histogram,
    pub list_intervals: Histogram,
    /// Of carrying out a pod's plan, by the kubelet's type of operation.
    pub worker_durations: BTreeMap<&'static str, Histogram>,
    /// By signal.
    pub evictions: BTreeMap<String, u64>,
}

#[derive(Clone, Default)]
pub struct ProbeFigures {
    pub results: BTreeMap<&'static str, u64>,
    pub durations: Histogram,
}

#[derive(Debug, Clone)]
pub struct Histogram {
    /// Upper bounds, each with the observations up to it.
    pub buckets: Vec<(f64, u64)>,
    pub count: u64,
    pub sum: f64,
}

impl Histogram {
    pub fn new(bounds: &[f64]) -> Self {
        Histogram {
            buckets: bounds.iter().map(|bound| (*bound, 0)).collect(),
            count: 0,
            sum: 0.0,
        }
    }

    pub fn observe(&mut self, value: f64) {
        for (bound, count) in &mut self.buckets {
            *count += u64::from(value <= *bound);
        }
        self.count += 1;
        self.sum += value;
    }
}

impl Default for Histogram {
    fn default() -> Self {
        Self::new(&DURATION_BUCKETS)
    }
}
