//! A closed-loop load generator: each client sends its next call as soon as the previous one completes.
//!
//! After a warm-up, every call that completes within the window counts. Clients are tasks that share HTTP/2 connections, because
//! per-connection TLS work would otherwise dominate. Each client rotates through the connections, and so through the members, so the leader
//! gets the same share of calls as each follower.

use crate::cluster::connection::Connection;
use crate::usage::Usage;
use anyhow::{Result, bail};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng, RngExt, SeedableRng};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// A measurement is invalid if a larger fraction of its calls fails.
const MAX_FAILURE_RATE: f64 = 0.001;
/// Values are slices of a random pool of this size, so they are incompressible and need not be generated for each call.
const POOL_BYTES: usize = 4 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Operation {
    Put,
    Get,
}

/// The load for one measurement window.
#[derive(Clone)]
pub struct Plan {
    pub operation: Operation,
    pub clients: usize,
    pub warm_up: Duration,
    pub duration: Duration,
    /// The size of the key space. The keys must be written before they are read; see [`fill`].
    pub keys: u32,
    pub values: ValuePool,
}

/// A source of incompressible values.
#[derive(Clone)]
pub struct ValuePool {
    bytes: Bytes,
    len: usize,
}

impl ValuePool {
    /// Each value has `len` bytes.
    pub fn new(len: usize) -> Self {
        let mut bytes = vec![0; POOL_BYTES + len];
        StdRng::seed_from_u64(1).fill_bytes(&mut bytes);
        Self {
            bytes: bytes.into(),
            len,
        }
    }

    pub fn draw(&self, random: &mut StdRng) -> Bytes {
        let at = random.random_range(0..POOL_BYTES);
        self.bytes.slice(at..at + self.len)
    }
}

/// The measurements of one or more windows.
#[derive(Clone, Debug, Default)]
pub struct Measurement {
    pub seconds: f64,
    /// Sorted.
    pub latencies_us: Vec<u32>,
    pub failed: u64,
    pub members_cpu_s: f64,
    pub generator_cpu_s: f64,
    /// Successful calls, including those outside the window.
    pub succeeded: u64,
    /// Bytes that the members wrote to disk for all successful calls; 0 for reads.
    pub written_bytes: f64,
}

impl Measurement {
    /// Merges another window of the same plan.
    pub fn add(&mut self, other: &Self) {
        self.seconds += other.seconds;
        self.latencies_us.extend_from_slice(&other.latencies_us);
        self.latencies_us.sort_unstable();
        self.failed += other.failed;
        self.members_cpu_s += other.members_cpu_s;
        self.generator_cpu_s += other.generator_cpu_s;
        self.succeeded += other.succeeded;
        self.written_bytes += other.written_bytes;
    }

    pub fn calls(&self) -> f64 {
        self.latencies_us.len() as f64
    }

    pub fn per_second(&self) -> f64 {
        self.calls() / self.seconds
    }

    /// In milliseconds; `quantile` from 0 to 1.
    pub fn latency_ms(&self, quantile: f64) -> f64 {
        quantile_us(&self.latencies_us, quantile) / 1e3
    }

    pub fn members_cpu_s_per_10_000(&self) -> f64 {
        self.members_cpu_s / self.calls() * 1e4
    }

    /// `None` for reads.
    pub fn written_bytes_per_write(&self) -> Option<f64> {
        (self.written_bytes > 0.0).then(|| self.written_bytes / self.succeeded as f64)
    }

    pub fn generator_cpu_us_per_call(&self) -> f64 {
        self.generator_cpu_s / self.calls() * 1e6
    }
}

/// A quantile of sorted latencies; 0 if there are none.
pub fn quantile_us(sorted: &[u32], quantile: f64) -> f64 {
    let last = sorted.len().saturating_sub(1);
    let at = (last as f64 * quantile).round() as usize;
    f64::from(sorted.get(at).copied().unwrap_or_default())
}

const WARMING: u8 = 0;
const MEASURING: u8 = 1;
const FINISHED: u8 = 2;

#[derive(Default)]
struct ClientStats {
    latencies_us: Vec<u32>,
    succeeded: u64,
    failed: u64,
    first_error: Option<anyhow::Error>,
}

/// Runs the plan over these connections, and fails if no call completes. `members` returns the members' cumulative resource usage.
pub async fn run(
    plan: &Plan,
    connections: &[Connection],
    members: impl Fn() -> Result<Usage>,
) -> Result<Measurement> {
    let measured = window(plan, connections, members).await?;
    anyhow::ensure!(
        measured.calls() > 0.0,
        "no call completed within the window"
    );
    Ok(measured)
}

/// Like [`run`], but accepts a window without completed calls, because one stall can fill a short window.
pub async fn window(
    plan: &Plan,
    connections: &[Connection],
    members: impl Fn() -> Result<Usage>,
) -> Result<Measurement> {
    let phase = Arc::new(AtomicU8::new(WARMING));
    let mut clients = JoinSet::new();
    for number in 0..plan.clients {
        let connections = connections.to_vec();
        clients.spawn(client(plan.clone(), number, connections, phase.clone()));
    }
    sleep(plan.warm_up).await;
    let (own_before, members_before) = (Usage::own()?, members()?);
    let started = Instant::now();
    phase.store(MEASURING, Ordering::Relaxed);
    sleep(plan.duration).await;
    phase.store(FINISHED, Ordering::Relaxed);
    let seconds = started.elapsed().as_secs_f64();
    let mut measured = Measurement {
        seconds,
        members_cpu_s: (members()? - members_before).cpu_s,
        generator_cpu_s: (Usage::own()? - own_before).cpu_s,
        ..Measurement::default()
    };
    let mut first_error = None;
    while let Some(stats) = clients.join_next().await {
        let mut stats = stats?;
        measured.latencies_us.append(&mut stats.latencies_us);
        measured.succeeded += stats.succeeded;
        measured.failed += stats.failed;
        first_error = first_error.or(stats.first_error);
    }
    measured.latencies_us.sort_unstable();
    if measured.failed as f64 > measured.calls() * MAX_FAILURE_RATE {
        let (failed, calls) = (measured.failed, measured.calls());
        match first_error {
            Some(first_error) => {
                return Err(first_error.context(format!("{failed} of {calls} calls failed")));
            }
            None => bail!("{failed} of {calls} calls failed"),
        }
    }
    Ok(measured)
}

async fn client(
    plan: Plan,
    number: usize,
    mut connections: Vec<Connection>,
    phase: Arc<AtomicU8>,
) -> ClientStats {
    let mut random = StdRng::seed_from_u64(number as u64);
    let mut stats = ClientStats::default();
    for turn in number.. {
        let next = turn % connections.len();
        let connection = &mut connections[next];
        let key = key(random.random_range(0..plan.keys));
        let value = plan.values.draw(&mut random);
        let started = Instant::now();
        let result = match plan.operation {
            Operation::Put => connection.put(&key, value).await,
            Operation::Get => connection.get(&key).await,
        };
        stats.succeeded += u64::from(result.is_ok());
        match (phase.load(Ordering::Relaxed), result) {
            (FINISHED, _) => break,
            (MEASURING, Ok(())) => stats
                .latencies_us
                .push(u32::try_from(started.elapsed().as_micros()).unwrap_or(u32::MAX)),
            (MEASURING, Err(error)) => {
                stats.failed += 1;
                stats.first_error.get_or_insert(error);
            }
            _ => {}
        }
    }
    stats
}

pub fn key(number: u32) -> String {
    format!("bench/{number:010}")
}

/// Puts every key once, so that gets find them.
pub async fn fill(plan: &Plan, connections: &[Connection]) -> Result<()> {
    let mut tasks = JoinSet::new();
    let share = plan.keys.div_ceil(64);
    for first in (0..plan.keys).step_by(share as usize) {
        let mut connection = connections[(first / share) as usize % connections.len()].clone();
        let plan = plan.clone();
        tasks.spawn(async move {
            let mut random = StdRng::seed_from_u64(u64::from(first));
            for number in first..(first + share).min(plan.keys) {
                let value = plan.values.draw(&mut random);
                connection.put(&key(number), value).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantile_returns_the_nearest_sample() {
        let sorted: Vec<u32> = (1..=101).collect();
        for (quantile, expected) in [(0.0, 1.0), (0.5, 51.0), (0.99, 100.0), (1.0, 101.0)] {
            assert_eq!(quantile_us(&sorted, quantile), expected, "{quantile}");
        }
        assert_eq!(quantile_us(&[], 0.5), 0.0);
    }
}
