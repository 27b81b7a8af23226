//! Restart cost as the history of a fixed set of objects grows. It must depend on the live objects, not on the number of events.
//!
//! All servers are stopped at once, by SIGKILL and by SIGTERM, and restarted. This measures the time until each accepts a write, the time
//! of a full list, and resident memory. It also reports the bytes written per update: by purpose as the databases count them, and in total
//! as the kernel does, which includes zero-filling new log files. `past` reuses the cluster, because its history is expensive to generate.

use crate::api::{Api, CONFIG_MAPS};
use crate::cluster::{Cluster, Paths, System};
use crate::fill::{self, TextPool};
use crate::report::{self, table};
use anyhow::{Result, ensure};
use serde::Serialize;
use std::collections::BTreeMap;
use tokio::time::Instant;

pub const CONNECTIONS: usize = 12;
const MIB: f64 = (1 << 20) as f64;

#[derive(clap::Args, Clone)]
#[group(skip)]
pub struct Args {
    /// Live objects
    #[arg(long, default_value_t = 10_000)]
    pub objects: u64,
    /// History sizes, in events, at which the servers are restarted
    #[arg(long, value_delimiter = ',', default_value = "10000,100000,1000000")]
    pub events: Vec<u64>,
    /// Bytes of an object's value
    #[arg(long, value_name = "BYTES", default_value_t = 512)]
    pub object_bytes: usize,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    events: u64,
    how: &'static str,
    ready_ms: f64,
    list_ms: f64,
    resident_mib: Vec<f64>,
    /// Bytes that a server wrote per event since the previous row, by purpose.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    written: BTreeMap<String, f64>,
    /// Bytes per server and event as the kernel counts them; 0 if there were no new events.
    to_disk: f64,
    /// Bytes of an object as it is served.
    object_bytes: f64,
}

pub async fn run(args: &Args, paths: &Paths) -> Result<(Vec<Row>, Cluster)> {
    let mut cluster = Cluster::prepare(System::Reckon, paths)?;
    cluster.start().await?;
    let api = Api::new(&cluster, CONNECTIONS)?;
    let text = TextPool::new(args.object_bytes);
    api.create_namespace().await?;
    report::progress(&format!("restart: {} objects", args.objects));
    fill::create(&api, args.objects, &text).await?;
    let mut rows = Vec::new();
    let mut generated = args.objects;
    for events in &args.events {
        ensure!(
            *events >= generated,
            "--events must be ascending, and no less than --objects"
        );
        let (before, used) = (written(&api, &cluster).await?, cluster.usage()?);
        fill::update(&api, args.objects, events - generated, &text).await?;
        let servers = cluster.addresses().len() as f64;
        let divisor = servers * (events - generated).max(1) as f64;
        let mut written = written(&api, &cluster).await?;
        for (purpose, bytes) in &mut written {
            *bytes = (*bytes - before[purpose]) / divisor;
        }
        let mut to_disk = (cluster.usage()? - used).written_bytes / divisor;
        if *events == generated {
            written.clear();
            to_disk = 0.0;
        }
        generated = *events;
        let (list_ms, object_bytes) = list(&api, args.objects).await?;
        rows.push(Row {
            events: *events,
            how: "as it ran",
            ready_ms: 0.0,
            list_ms,
            resident_mib: resident(&cluster)?,
            written,
            to_disk,
            object_bytes,
        });
        // Kill first, because after a clean stop there would be no entries to replay.
        for how in ["killed", "stopped"] {
            if how == "stopped" {
                cluster.stop().await?;
            } else {
                cluster.kill().await?;
            }
            let ready_ms = cluster.start().await?.as_secs_f64() * 1e3;
            let (list_ms, object_bytes) = list(&api, args.objects).await?;
            rows.push(Row {
                events: *events,
                how,
                ready_ms,
                list_ms,
                resident_mib: resident(&cluster)?,
                written: BTreeMap::new(),
                to_disk: 0.0,
                object_bytes,
            });
        }
    }
    show(&rows);
    Ok((rows, cluster))
}

/// The bytes that all servers have written since they started, by purpose.
async fn written(api: &Api, cluster: &Cluster) -> Result<BTreeMap<String, f64>> {
    let mut written = BTreeMap::new();
    for server in 0..cluster.addresses().len() {
        let page = api.get(server, "/metrics").await?;
        let page = std::str::from_utf8(&page)?;
        let before = written.len();
        for (purpose, bytes) in page.lines().filter_map(written_by) {
            *written.entry(purpose.to_owned()).or_default() += bytes;
        }
        ensure!(
            !written.is_empty() && (server == 0 || written.len() == before),
            "/metrics has missing or inconsistent reckon_database_written_bytes_total samples"
        );
    }
    Ok(written)
}

/// Parses a line such as `reckon_database_written_bytes_total{by="log"} 12`.
fn written_by(line: &str) -> Option<(&str, f64)> {
    let line = line.strip_prefix("reckon_database_written_bytes_total{by=\"")?;
    let (purpose, bytes) = line.split_once("\"} ")?;
    Some((purpose, bytes.parse().ok()?))
}

/// Runs a full linearizable list. Returns its duration in ms and the bytes per object.
async fn list(api: &Api, objects: u64) -> Result<(f64, f64)> {
    let started = Instant::now();
    let bytes = api.get(0, CONFIG_MAPS).await?;
    let took = started.elapsed();
    let listed = bytes
        .windows(12)
        .filter(|at| *at == b"\"name\":\"obje")
        .count() as u64;
    ensure!(
        listed == objects,
        "{listed} of {objects} objects were listed"
    );
    Ok((
        took.as_secs_f64() * 1e3,
        bytes.len() as f64 / objects as f64,
    ))
}

fn resident(cluster: &Cluster) -> Result<Vec<f64>> {
    let bytes = cluster.resident()?;
    Ok(bytes.into_iter().map(|bytes| bytes as f64 / MIB).collect())
}

fn show(rows: &[Row]) {
    let mut table = table(&[
        "events",
        "servers",
        "ready ms",
        "list ms",
        "resident MiB, each",
    ]);
    for row in rows {
        let resident: Vec<String> = row
            .resident_mib
            .iter()
            .map(|mib| format!("{mib:.0}"))
            .collect();
        table.add_row([
            row.events.to_string(),
            row.how.to_owned(),
            match row.ready_ms {
                0.0 => "-".to_owned(),
                ms => format!("{ms:.0}"),
            },
            format!("{:.0}", row.list_ms),
            resident.join(", "),
        ]);
    }
    println!("\nRestart of all servers, with a fixed set of live objects");
    println!("{table}");
    show_written(rows);
}

fn show_written(rows: &[Row]) {
    let rows: Vec<&Row> = rows.iter().filter(|row| !row.written.is_empty()).collect();
    let Some(first) = rows.first() else { return };
    let mut headers = vec!["events up to"];
    headers.extend(first.written.keys().map(String::as_str));
    headers.extend(["total", "to disk", "object size", "amplification"]);
    let mut table = table(&headers);
    for row in &rows {
        let total: f64 = row.written.values().sum();
        let mut cells = vec![row.events.to_string()];
        cells.extend(row.written.values().map(|bytes| format!("{bytes:.0}")));
        cells.extend([
            format!("{total:.0}"),
            format!("{:.0}", row.to_disk),
            format!("{:.0}", row.object_bytes),
            format!("{:.1}", row.to_disk / row.object_bytes),
        ]);
        table.add_row(cells);
    }
    println!(
        "\nBytes written per server and update: by the databases for each purpose, and to disk in total"
    );
    println!("{table}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_written_bytes_from_metrics() {
        for (line, read) in [
            (
                "reckon_database_written_bytes_total{by=\"log\"} 12",
                Some(("log", 12.0)),
            ),
            ("reckon_database_written_bytes_total 12", None),
            ("# TYPE reckon_database_written_bytes counter", None),
        ] {
            assert_eq!(written_by(line), read, "{line}");
        }
    }
}
