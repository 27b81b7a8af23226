//! Generates history quickly, with many concurrent clients of the public API.

use crate::api::{Api, CONFIG_MAPS, map, revision_of};
use crate::load::quantile_us;
use crate::report;
use anyhow::Result;
use bytes::Bytes;
use http::Method;
use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval};

/// The number of concurrent clients.
const WORKERS: usize = 128;
/// The size of the pool from which values are sliced, to avoid generating one for each object.
const TEXT_BYTES: usize = 1 << 20;
/// How many objects each worker keeps while it creates and deletes others.
const LIVE_PER_WORKER: usize = 8;
/// One in this many created objects is sampled for later reads.
const SAMPLE_EVERY: u64 = 64;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// A source of random alphanumeric values.
#[derive(Clone)]
pub struct TextPool {
    pool: Arc<str>,
    len: usize,
}

impl TextPool {
    /// Each value has `len` characters.
    pub fn new(len: usize) -> Self {
        let mut random = StdRng::seed_from_u64(2);
        let pool = Alphanumeric.sample_string(&mut random, TEXT_BYTES + len);
        Self {
            pool: pool.into(),
            len,
        }
    }

    pub fn draw(&self, random: &mut StdRng) -> &str {
        let at = random.random_range(0..TEXT_BYTES);
        &self.pool[at..at + self.len]
    }
}

pub fn name(number: u64) -> String {
    format!("object-{number:08}")
}

/// An object's name, and a revision at which it existed.
pub type Sample = (String, u64);

/// Creates `objects` ConfigMaps, one event each.
pub async fn create(api: &Api, objects: u64, text: &TextPool) -> Result<()> {
    each(objects, "objects created", |number, mut random| {
        let (api, text) = (api.clone(), text.clone());
        async move {
            let body = map(&name(number), text.draw(&mut random));
            api.call(number as usize, Method::POST, CONFIG_MAPS, body)
                .await?;
            Ok(())
        }
    })
    .await
}

/// Makes `events` updates, each to a random one of the first `objects` ConfigMaps.
pub async fn update(api: &Api, objects: u64, events: u64, text: &TextPool) -> Result<()> {
    each(events, "updates", |number, mut random| {
        let (api, text) = (api.clone(), text.clone());
        async move {
            let name = name(random.random_range(0..objects));
            let body = map(&name, text.draw(&mut random));
            let path = format!("{CONFIG_MAPS}/{name}");
            api.call(number as usize, Method::PUT, &path, body).await?;
            Ok(())
        }
    })
    .await
}

/// Creates `names` ConfigMaps and deletes all but the last few. Returns a sample of them.
pub async fn churn(api: &Api, names: u64, text: &TextPool) -> Result<Vec<Sample>> {
    let next = Arc::new(AtomicU64::new(0));
    let mut workers = JoinSet::new();
    for worker in 0..WORKERS {
        let (api, text, next) = (api.clone(), text.clone(), next.clone());
        workers.spawn(async move {
            let mut random = StdRng::seed_from_u64(worker as u64);
            let (mut alive, mut sampled) = (VecDeque::new(), Vec::new());
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= names {
                    return anyhow::Ok(sampled);
                }
                let name = name(number);
                let body = map(&name, text.draw(&mut random));
                let created = api.call(worker, Method::POST, CONFIG_MAPS, body).await?;
                if number % SAMPLE_EVERY == 0 {
                    sampled.push((name.clone(), revision_of(&created)?));
                }
                alive.push_back(name);
                if alive.len() > LIVE_PER_WORKER
                    && let Some(oldest) = alive.pop_front()
                {
                    let path = format!("{CONFIG_MAPS}/{oldest}");
                    api.call(worker, Method::DELETE, &path, Bytes::new())
                        .await?;
                }
            }
        });
    }
    let mut samples = Vec::new();
    with_progress(&next, names, "objects created and deleted", async {
        while let Some(done) = workers.join_next().await {
            samples.extend(done??);
        }
        Ok(())
    })
    .await?;
    Ok(samples)
}

/// Runs `action` the given number of times, with up to `WORKERS` in flight.
pub async fn each<F>(times: u64, label: &str, action: impl Fn(u64, StdRng) -> F) -> Result<()>
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let done = AtomicU64::new(0);
    let work = async {
        let mut in_flight = JoinSet::new();
        for number in 0..times {
            if in_flight.len() >= WORKERS
                && let Some(result) = in_flight.join_next().await
            {
                result??;
                done.fetch_add(1, Ordering::Relaxed);
            }
            in_flight.spawn(action(number, StdRng::seed_from_u64(number)));
        }
        while let Some(result) = in_flight.join_next().await {
            result??;
        }
        Ok(())
    };
    with_progress(&done, times, label, work).await
}

/// Awaits `work` and prints its progress periodically.
async fn with_progress(
    done: &AtomicU64,
    total: u64,
    label: &str,
    work: impl Future<Output = Result<()>>,
) -> Result<()> {
    let started = Instant::now();
    let mut work = std::pin::pin!(work);
    let mut ticker = interval(PROGRESS_INTERVAL);
    ticker.tick().await;
    loop {
        tokio::select! {
            result = &mut work => {
                let seconds = started.elapsed().as_secs_f64();
                report::progress(&format!("  {total} {label} in {seconds:.0} s"));
                return result;
            }
            _ = ticker.tick() => {
                let done = done.load(Ordering::Relaxed).min(total);
                report::progress(&format!("  {done} of {total} {label}"));
            }
        }
    }
}

/// Runs requests sequentially, and returns their p50 and p99 latency in ms.
pub async fn timed(times: u64, mut call: impl AsyncFnMut(u64) -> Result<()>) -> Result<(f64, f64)> {
    let mut took_us = Vec::new();
    for number in 0..times {
        let started = Instant::now();
        call(number).await?;
        took_us.push(u32::try_from(started.elapsed().as_micros()).unwrap_or(u32::MAX));
    }
    took_us.sort_unstable();
    Ok((
        quantile_us(&took_us, 0.5) / 1e3,
        quantile_us(&took_us, 0.99) / 1e3,
    ))
}
