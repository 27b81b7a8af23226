//! Write latency on an idle server, and while many clients continuously list all pods on the same server.

use crate::api::{Api, CONFIG_MAPS, NAMESPACE, map};
use crate::cluster::{MEMBERS, Paths};
use crate::fill;
use crate::past::started;
use crate::report::table;
use anyhow::{Result, ensure};
use bytes::Bytes;
use http::{Method, StatusCode};
use http_body_util::BodyExt;
use serde::Serialize;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Pads a pod to about 3 KiB.
const PADDING_BYTES: usize = 1_000;
const LIST_CONNECTIONS: usize = 8;
const SETTLE: Duration = Duration::from_secs(3);

#[derive(clap::Args, Clone)]
pub struct Args {
    #[arg(long, default_value_t = 5_000)]
    pods: u64,
    /// Clients that list all pods again and again
    #[arg(long, default_value_t = 200)]
    listers: usize,
    /// Writes that are measured, one after another
    #[arg(long, default_value_t = 1_000)]
    writes: u64,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    listers: usize,
    p50_ms: f64,
    p99_ms: f64,
    listed_mb_per_s: f64,
}

pub async fn run(args: &Args, paths: &Paths) -> Result<Vec<Row>> {
    let mut cluster = started(paths).await?;
    let writer = Api::new(&cluster, 1)?;
    let pods = format!("/api/v1/namespaces/{NAMESPACE}/pods");
    sleep(SETTLE).await;
    fill::each(args.pods, "pods created", |number, _| {
        let (api, pods) = (writer.clone(), pods.clone());
        let pod = json!({
            "kind": "Pod", "apiVersion": "v1",
            "metadata": {"name": fill::name(number), "annotations": {"padding": "x".repeat(PADDING_BYTES)}},
            "spec": {"schedulerName": "none", "containers": [{"name": "web", "image": "web"}]},
        });
        let body = Bytes::from(pod.to_string());
        async move { api.call(0, Method::POST, &pods, body).await.map(drop) }
    })
    .await?;

    let mut rows = Vec::new();
    for listers in [0, args.listers] {
        // The listers get their own runtime, so that they do not delay the writer within this process.
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        let api = Api::new(&cluster, LIST_CONNECTIONS * MEMBERS)?;
        let listed = Arc::new(AtomicU64::new(0));
        let tasks = Vec::from_iter((0..listers).map(|number| {
            let first_server = number * MEMBERS;
            runtime.spawn(list(
                api.clone(),
                first_server,
                pods.clone(),
                listed.clone(),
            ))
        }));
        sleep(SETTLE).await;
        let (started, before) = (Instant::now(), listed.load(Ordering::Relaxed));
        let measured = fill::timed(args.writes, async |number| {
            let body = map(&format!("write-{listers}-{number}"), "v");
            writer
                .call(0, Method::POST, CONFIG_MAPS, body)
                .await
                .map(drop)
        })
        .await;
        let megabytes = (listed.load(Ordering::Relaxed) - before) as f64 / 1e6;
        let failed = tasks.into_iter().find(|task| task.is_finished());
        runtime.shutdown_background();
        if let Some(failed) = failed {
            failed.await??;
        }
        let (p50_ms, p99_ms) = measured?;
        rows.push(Row {
            listers,
            p50_ms,
            p99_ms,
            listed_mb_per_s: megabytes / started.elapsed().as_secs_f64(),
        });
    }
    cluster.stop().await?;

    let mut table = table(&["listers", "write p50 ms", "write p99 ms", "MB/s listed"]);
    for row in &rows {
        let figures = [row.p50_ms, row.p99_ms, row.listed_mb_per_s].map(|one| format!("{one:.1}"));
        table.add_row([row.listers.to_string()].into_iter().chain(figures));
    }
    println!("\nWrites beside lists of {} pods\n{table}", args.pods);
    Ok(rows)
}

/// Returns only with an error.
async fn list(api: Api, connection: usize, path: String, listed: Arc<AtomicU64>) -> Result<()> {
    loop {
        let response = api.open(connection, Method::GET, &path, Bytes::new());
        let (status, mut body) = response.await?;
        ensure!(status == StatusCode::OK, "a list failed with {status}");
        while let Some(frame) = body.frame().await {
            let bytes = frame?.data_ref().map_or(0, Bytes::len);
            listed.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }
}
