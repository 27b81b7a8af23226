//! Snapshot transfer to a server that was down for longer than the log is retained: its duration, the leader's memory, and the latency of
//! concurrent writes.

use crate::api::Api;
use crate::cluster::connection::Connection;
use crate::cluster::{Cluster, MEMBERS, Paths, System};
use crate::load::{ValuePool, quantile_us};
use crate::report::{self, table};
use anyhow::{Context, Result, bail, ensure};
use rand::SeedableRng;
use rand::rngs::StdRng;
use serde::Serialize;
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const MIB: u64 = 1 << 20;
const VALUE_BYTES: usize = 4 << 10;
/// Few writers keep entries small. The log retains a fixed number of entries, so it then covers fewer writes.
const WRITERS: usize = 8;
const KEYS: u64 = 1_000;
/// How long write latency is measured before the server restarts.
const BASELINE_DURATION: Duration = Duration::from_secs(5);
const SAMPLE_EVERY: Duration = Duration::from_millis(20);
/// The time allowed for the server to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(300);
const INSTALLED: &str = "reckon_raft_snapshots_installed_total ";
const DATABASE_BYTES: &str = "reckon_history_size_bytes ";

#[derive(clap::Args, Clone)]
#[group(skip)]
pub struct Args {
    /// MiB to write while a server is down, with a new cluster for each value. Must exceed the 512 MiB of log retained for that server
    #[arg(
        long,
        value_name = "MIB",
        value_delimiter = ',',
        default_value = "640,1024"
    )]
    pub missed: Vec<u64>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    database_mib: u64,
    seconds: f64,
    leader_before_mib: u64,
    leader_most_mib: u64,
    write_p99_before_ms: f64,
    write_p99_meanwhile_ms: f64,
}

pub async fn run(args: &Args, paths: &Paths) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for missed in &args.missed {
        report::progress(&format!("snapshot: {missed} MiB while a server is down"));
        // Use a new cluster each time, because the log is retained for a while for a member that has just received a snapshot.
        let mut cluster = Cluster::prepare(System::Reckon, paths)?;
        cluster.start().await?;
        rows.push(measure(&mut cluster, missed * MIB).await?);
        cluster.stop().await?;
        paths.clear()?;
    }
    show(&rows);
    Ok(rows)
}

async fn measure(cluster: &mut Cluster, missed: u64) -> Result<Row> {
    // One connection per member, so a connection's number is the member's index.
    let api = Api::new(cluster, MEMBERS)?;
    let leader = leader(&api).await?;
    let lagging = (leader + 1) % MEMBERS;
    let other = (leader + 2) % MEMBERS;
    cluster.stop_one(lagging).await?;
    let values = ValuePool::new(VALUE_BYTES);
    fill(cluster, &[leader, other], missed, &values).await?;

    let before = write_latencies_during(cluster, other, &values, async {
        sleep(BASELINE_DURATION).await;
        Ok(())
    })
    .await?;
    let leader_before = cluster.resident_of(leader)?;
    let wanted = revision(&api, leader).await?;
    let started = Instant::now();
    cluster.start_one(lagging)?;
    let mut peak = leader_before;
    let running = &*cluster;
    let meanwhile = write_latencies_during(running, other, &values, async {
        loop {
            sleep(SAMPLE_EVERY).await;
            peak = peak.max(running.resident_of(leader)?);
            // Requests fail until the server is up.
            if revision(&api, lagging)
                .await
                .is_ok_and(|current| current >= wanted)
            {
                return Ok(());
            }
            if started.elapsed() > CATCH_UP_TIMEOUT {
                bail!(
                    "the server did not catch up within {} s",
                    CATCH_UP_TIMEOUT.as_secs()
                );
            }
        }
    })
    .await?;
    let seconds = started.elapsed().as_secs_f64();
    let metrics = api.get(lagging, "/metrics").await?;
    let metrics = String::from_utf8_lossy(&metrics);
    let metric = |name: &str| -> Result<u64> {
        let mut lines = metrics.lines();
        let value = lines.find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        value.with_context(|| format!("/metrics has no {name}"))
    };
    ensure!(
        metric(INSTALLED)? > 0,
        "the server caught up from the log, without a snapshot: increase --missed"
    );
    Ok(Row {
        database_mib: metric(DATABASE_BYTES)? / MIB,
        seconds,
        leader_before_mib: leader_before / MIB,
        leader_most_mib: peak / MIB,
        write_p99_before_ms: quantile_us(&before, 0.99) / 1e3,
        write_p99_meanwhile_ms: quantile_us(&meanwhile, 0.99) / 1e3,
    })
}

async fn status(api: &Api, number: usize) -> Result<Value> {
    Ok(serde_json::from_slice(
        &api.get(number, "/reckon/v1/status").await?,
    )?)
}

pub async fn leader(api: &Api) -> Result<usize> {
    for number in 0..MEMBERS {
        if status(api, number).await?["role"] == "leader" {
            return Ok(number);
        }
    }
    bail!("the cluster has no leader")
}

async fn revision(api: &Api, number: usize) -> Result<u64> {
    status(api, number).await?["revision"]
        .as_u64()
        .context("/reckon/v1/status has no revision")
}

/// Writes `bytes` of values through the members in `to`.
async fn fill(cluster: &Cluster, to: &[usize], bytes: u64, values: &ValuePool) -> Result<()> {
    let (next, writes) = (Arc::new(AtomicU64::new(0)), bytes / VALUE_BYTES as u64);
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let mut connection = cluster.connect(to[writer % to.len()]).await?;
        let (next, values) = (next.clone(), values.clone());
        writers.spawn(async move {
            let mut random = StdRng::seed_from_u64(writer as u64);
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= writes {
                    return anyhow::Ok(());
                }
                let key = format!("missed-{}", number % KEYS);
                connection.put(&key, values.draw(&mut random)).await?;
            }
        });
    }
    while let Some(ended) = writers.join_next().await {
        ended??;
    }
    Ok(())
}

/// Writes with one client through a server until `work` completes. Returns the sorted latencies in µs.
async fn write_latencies_during(
    cluster: &Cluster,
    through: usize,
    values: &ValuePool,
    work: impl Future<Output = Result<()>>,
) -> Result<Vec<u32>> {
    let connection = cluster.connect(through).await?;
    let stop = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn(write(connection, values.clone(), stop.clone()));
    let result = work.await;
    stop.store(true, Ordering::Relaxed);
    let took = writer.await??;
    result.map(|()| took)
}

async fn write(
    mut connection: Connection,
    values: ValuePool,
    stop: Arc<AtomicBool>,
) -> Result<Vec<u32>> {
    let mut random = StdRng::seed_from_u64(WRITERS as u64);
    let mut took_us = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let sent_at = Instant::now();
        connection.put("beside", values.draw(&mut random)).await?;
        took_us.push(u32::try_from(sent_at.elapsed().as_micros()).unwrap_or(u32::MAX));
    }
    took_us.sort_unstable();
    Ok(took_us)
}

fn show(rows: &[Row]) {
    let mut table = table(&[
        "database MiB",
        "catch-up s",
        "leader's MiB before",
        "peak during",
        "write p99 ms before",
        "during",
    ]);
    for row in rows {
        table.add_row([
            row.database_mib.to_string(),
            format!("{:.1}", row.seconds),
            row.leader_before_mib.to_string(),
            row.leader_most_mib.to_string(),
            format!("{:.2}", row.write_p99_before_ms),
            format!("{:.2}", row.write_p99_meanwhile_ms),
        ]);
    }
    println!("\nSnapshot transfer to a lagging server");
    println!("{table}");
}
