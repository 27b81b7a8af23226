//! Many watchers of one resource under a constant write rate: the latency from sending a write to its delivery, and the watchers' effect on
//! write latency.
//!
//! The load is open-loop, so a stall shows as latency and not as fewer writes. Each value contains its send time by this program's clock,
//! which the watchers read from the events.
//!
//! A new cluster speeds up over time. So there is a warm-up, and each row combines two turns, in the order: without watchers, with, with,
//! without.

use crate::api::{Api, CONFIG_MAPS, NAMESPACE, map};
use crate::cluster::{Cluster, Paths, System};
use crate::load::quantile_us;
use crate::report::{self, table};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http::Method;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use memchr::memchr_iter;
use memchr::memmem::Finder;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

/// The number of objects that the writes rotate through.
const OBJECTS: usize = 100;
/// Watches on one connection.
const PER_CONNECTION: usize = 50;
const WRITERS_CONNECTIONS: usize = 3;
/// How long to wait for outstanding deliveries after the last write.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The prefix of each value. The send time in microseconds and a full stop follow it.
const VALUE_PREFIX: &[u8] = b"\"v\":\"sent-";

#[derive(clap::Args, Clone)]
#[group(skip)]
pub struct Args {
    /// Watches of the one resource, spread over the servers
    #[arg(long, default_value_t = 1_000)]
    pub watchers: usize,
    #[arg(long, value_name = "NUMBER", default_value_t = 100)]
    pub writes_per_second: u32,
    /// Seconds of writes, without the watchers and with them, each in two turns
    #[arg(long, value_name = "SECONDS", default_value_t = 20.0)]
    pub seconds: f64,
}

impl Args {
    fn writes(&self) -> usize {
        (self.seconds * f64::from(self.writes_per_second)) as usize
    }
}

/// The combined measurements for one number of watchers.
#[derive(Default)]
struct Turns {
    seconds: f64,
    writes_us: Vec<u32>,
    deliveries_us: Vec<u32>,
    servers_cpu_s: f64,
    own_cpu_s: f64,
}

impl Turns {
    fn add(&mut self, turn: Self) {
        self.seconds += turn.seconds;
        self.writes_us.extend(turn.writes_us);
        self.deliveries_us.extend(turn.deliveries_us);
        self.servers_cpu_s += turn.servers_cpu_s;
        self.own_cpu_s += turn.own_cpu_s;
    }
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    watchers: usize,
    writes: usize,
    write_p50_ms: f64,
    write_p99_ms: f64,
    deliveries: usize,
    delivery_p50_ms: f64,
    delivery_p99_ms: f64,
    servers_cpu: f64,
    own_cpu: f64,
}

impl Row {
    fn new(watchers: usize, mut turns: Turns) -> Self {
        turns.writes_us.sort_unstable();
        turns.deliveries_us.sort_unstable();
        let ms = |sorted: &[u32], quantile| quantile_us(sorted, quantile) / 1e3;
        Self {
            watchers,
            writes: turns.writes_us.len(),
            write_p50_ms: ms(&turns.writes_us, 0.5),
            write_p99_ms: ms(&turns.writes_us, 0.99),
            deliveries: turns.deliveries_us.len(),
            delivery_p50_ms: ms(&turns.deliveries_us, 0.5),
            delivery_p99_ms: ms(&turns.deliveries_us, 0.99),
            servers_cpu: turns.servers_cpu_s / turns.seconds,
            own_cpu: turns.own_cpu_s / turns.seconds,
        }
    }
}

pub async fn run(args: &Args, paths: &Paths) -> Result<Vec<Row>> {
    let mut cluster = Cluster::prepare(System::Reckon, paths)?;
    cluster.start().await?;
    let api = Api::new(&cluster, 1)?;
    api.create_namespace().await?;
    for number in 0..OBJECTS {
        let body = map(&name(number), "sent-0.");
        api.call(0, Method::POST, CONFIG_MAPS, body).await?;
    }
    let half = Args {
        seconds: args.seconds / 2.0,
        ..args.clone()
    };
    report::progress("watchers: warming up");
    measure_turn(&half, &cluster, 0).await?;
    let mut turns: BTreeMap<usize, Turns> = BTreeMap::new();
    for watchers in [0, args.watchers, args.watchers, 0] {
        report::progress(&format!(
            "watchers: {watchers}, {} writes a second",
            args.writes_per_second
        ));
        let turn = measure_turn(&half, &cluster, watchers).await?;
        turns.entry(watchers).or_default().add(turn);
    }
    cluster.stop().await?;
    let rows = turns.into_iter();
    let rows: Vec<_> = rows.map(|(of, turns)| Row::new(of, turns)).collect();
    show(&rows);
    Ok(rows)
}

async fn measure_turn(args: &Args, cluster: &Cluster, watchers: usize) -> Result<Turns> {
    let epoch = Instant::now();
    let api = Api::new(cluster, watchers.div_ceil(PER_CONNECTION).max(1))?;
    let revision = api.revision().await?;
    let mut watching = JoinSet::new();
    for number in 0..watchers {
        let path =
            format!("{CONFIG_MAPS}?watch=1&resourceVersion={revision}&allowWatchBookmarks=false");
        let (status, body) = api.open(number, Method::GET, &path, Bytes::new()).await?;
        ensure!(status.is_success(), "a watch in {NAMESPACE}: {status}");
        watching.spawn(watch(body, epoch, args.writes()));
    }
    let (servers, own) = (cluster.usage()?, crate::usage::Usage::own()?);
    let started = Instant::now();
    // The connections open lazily on the writers' thread, which therefore also reads the responses.
    let writers = Api::new(cluster, WRITERS_CONNECTIONS)?;
    let writes = on_separate_thread(write(args.clone(), writers, epoch)).await?;
    let seconds = started.elapsed().as_secs_f64();
    let servers_cpu_s = (cluster.usage()? - servers).cpu_s;
    let own_cpu_s = (crate::usage::Usage::own()? - own).cpu_s;
    let all = timeout(DRAIN_TIMEOUT, watching.join_all()).await;
    let all =
        all.with_context(|| format!("not all events were delivered within {DRAIN_TIMEOUT:?}"))?;
    let deliveries = all.into_iter().collect::<Result<Vec<_>>>()?.concat();
    let expected = writes.len() * watchers;
    ensure!(
        deliveries.len() == expected,
        "received {} deliveries, expected {expected}",
        deliveries.len()
    );
    Ok(Turns {
        seconds,
        writes_us: writes,
        deliveries_us: deliveries,
        servers_cpu_s,
        own_cpu_s,
    })
}

/// Runs `work` on a separate thread, so that the watchers' reads do not delay writes within this process.
async fn on_separate_thread<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    let thread = tokio::task::spawn_blocking(|| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build()?.block_on(work)
    });
    thread.await?
}

/// Writes at a constant rate, and returns each write's latency in µs.
async fn write(args: Args, api: Api, epoch: Instant) -> Result<Vec<u32>> {
    let pace = Duration::from_secs_f64(1.0 / f64::from(args.writes_per_second));
    let mut tick = interval(pace);
    tick.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let mut in_flight = JoinSet::new();
    for number in 0..args.writes() {
        let due = tick.tick().await;
        let api = api.clone();
        in_flight.spawn(async move {
            let name = name(number % OBJECTS);
            let sent = due.duration_since(epoch).as_micros();
            let body = map(&name, &format!("sent-{sent}."));
            let path = format!("{CONFIG_MAPS}/{name}");
            api.call(number, Method::PUT, &path, body).await?;
            anyhow::Ok(micros(due.elapsed()))
        });
    }
    let mut took = Vec::new();
    while let Some(done) = in_flight.join_next().await {
        took.push(done??);
    }
    Ok(took)
}

/// Returns the delivery latency of each write in µs, and fails on a duplicate. Parsing is minimal, because it competes with the servers for
/// CPU.
async fn watch(mut body: Incoming, epoch: Instant, writes: usize) -> Result<Vec<u32>> {
    let mut deliveries = Vec::with_capacity(writes);
    let mut rest: Vec<u8> = Vec::new();
    while deliveries.len() < writes {
        let frame = body.frame().await.context("a watch ended")?;
        let Ok(data) = frame.context("a watch broke")?.into_data() else {
            continue;
        };
        let now = epoch.elapsed();
        // One event per line.
        let mut from = 0;
        for end in memchr_iter(b'\n', &data) {
            let mut line = &data[from..end];
            if !rest.is_empty() {
                rest.extend_from_slice(line);
                line = &rest;
            }
            deliveries
                .extend(sent(line).map(|sent| (micros(sent), micros(now.saturating_sub(sent)))));
            rest.clear();
            from = end + 1;
        }
        rest.extend_from_slice(&data[from..]);
    }
    deliveries.sort_unstable();
    deliveries.dedup_by_key(|(sent, _)| *sent);
    ensure!(deliveries.len() == writes, "a write was delivered twice");
    Ok(deliveries.into_iter().map(|(_, took)| took).collect())
}

/// The send time in a watch event, relative to `epoch`.
fn sent(line: &[u8]) -> Option<Duration> {
    static FINDER: LazyLock<Finder> = LazyLock::new(|| Finder::new(VALUE_PREFIX));
    let at = FINDER.find(line)?;
    let digits = line[at + VALUE_PREFIX.len()..]
        .split(|byte| *byte == b'.')
        .next()?;
    let micros = std::str::from_utf8(digits).ok()?.parse().ok()?;
    Some(Duration::from_micros(micros))
}

fn micros(duration: Duration) -> u32 {
    u32::try_from(duration.as_micros()).unwrap_or(u32::MAX)
}

fn name(number: usize) -> String {
    format!("watched-{number:03}")
}

fn show(rows: &[Row]) {
    let mut table = table(&[
        "watchers",
        "writes",
        "write p50 ms",
        "write p99 ms",
        "deliveries",
        "delivery p50 ms",
        "delivery p99 ms",
        "servers' cores",
        "generator's cores",
    ]);
    for row in rows {
        table.add_row([
            row.watchers.to_string(),
            row.writes.to_string(),
            format!("{:.2}", row.write_p50_ms),
            format!("{:.2}", row.write_p99_ms),
            row.deliveries.to_string(),
            format!("{:.2}", row.delivery_p50_ms),
            format!("{:.2}", row.delivery_p99_ms),
            format!("{:.2}", row.servers_cpu),
            format!("{:.2}", row.own_cpu),
        ]);
    }
    println!("\nWatchers of one resource");
    println!("{table}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_send_time_of_an_event() {
        for (line, micros) in [
            (
                &br#"{"type":"MODIFIED","object":{"data":{"v":"sent-1234."}}}"#[..],
                Some(1_234),
            ),
            (br#"{"type":"BOOKMARK"}"#, None),
            (br#"{"v":"sent-x."}"#, None),
        ] {
            assert_eq!(sent(line), micros.map(Duration::from_micros));
        }
    }
}
