//! What audit and debugging cost over a long history: searches, reads of the past, replay and export.

use crate::api::{Api, CONFIG_MAPS, NAMESPACE};
use crate::cluster::{Cluster, Paths};
use crate::fill::{self, TextPool};
use crate::past::started;
use crate::report::{self, table};
use crate::restart::CONNECTIONS;
use crate::usage::resident_bytes;
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http::Method;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde::Serialize;
use serde_json::{Value, json};
use std::ops::RangeInclusive;
use std::process::Stdio;
use tokio::io::AsyncReadExt;
use tokio::process::Command;
use tokio::time::Instant;

const DEPLOYMENTS: u64 = 100;
const VALUE_BYTES: usize = 512;
/// Single objects are read this many times as often as lists, because they are cheap.
const OBJECT_READS_FACTOR: u64 = 20;
const MIB: f64 = (1 << 20) as f64;
/// Memory is sampled each time that an export has written this much.
const SAMPLE_BYTES: usize = 1 << 20;

#[derive(clap::Args, Clone)]
pub struct Args {
    /// Events in the history, at least
    #[arg(long, default_value_t = 1_000_000)]
    events: u64,
    /// ConfigMaps, whose updates are most of the events
    #[arg(long, default_value_t = 10_000)]
    objects: u64,
    /// Changes of a Deployment's replicas, which cause the rounds
    #[arg(long, default_value_t = 5_000)]
    scalings: u64,
    /// How often each read is measured
    #[arg(long, default_value_t = 100)]
    reads: u64,
}

#[derive(Debug, Serialize)]
pub struct Row {
    what: String,
    result: String,
}

pub async fn run(args: &Args, paths: &Paths) -> Result<Vec<Row>> {
    let mut cluster = started(paths).await?;
    let api = Api::new(&cluster, CONNECTIONS)?;
    let text = TextPool::new(VALUE_BYTES);
    fill::create(&api, args.objects, &text).await?;
    let created = api.revision().await?;
    scale(&api, args.scalings).await?;
    let scaled = api.revision().await?;
    // Rounds write several revisions in one event, so only the clients' own events are counted.
    let updates = args.events.saturating_sub(args.objects + args.scalings);
    fill::update(&api, args.objects, updates, &text).await?;
    let now = api.revision().await?;
    api.wait_until_packed().await?;

    let mut rows = vec![Row {
        what: "revisions".into(),
        result: now.to_string(),
    }];
    let (object, middle) = (fill::name(0), created.midpoint(now));
    for filter in [
        String::new(),
        format!("namespace={NAMESPACE}&user=admin"),
        format!("resource=configmaps&namespace={NAMESPACE}&name={object}"),
        format!("since={created}&until={middle}"),
        format!("namespace={NAMESPACE}&verb=delete"),
        "resource=apps/deployments&field=spec.replicas".into(),
        "labelSelector=app%3Dweb-0".into(),
        "user=nobody".into(),
        "resource=namespaces".into(),
    ] {
        rows.push(search(&api, &filter, args.reads).await?);
    }
    rows.extend(past_reads(&api, args, created..=now).await?);
    rows.push(replay(&api, created, scaled).await?);
    for format in ["jsonl", "parquet"] {
        rows.push(export(&cluster, paths, format, now).await?);
    }
    cluster.stop().await?;

    let mut table = table(&["what", "result"]);
    for row in &rows {
        table.add_row([&row.what, &row.result]);
    }
    println!("\nAudit and debugging\n{table}");
    Ok(rows)
}

/// One object, a page and the whole list, each at random revisions.
async fn past_reads(api: &Api, args: &Args, revisions: RangeInclusive<u64>) -> Result<Vec<Row>> {
    let (mut random, mut rows) = (StdRng::seed_from_u64(5), Vec::new());
    for (what, query, reads) in [
        (
            "an object".to_owned(),
            None,
            OBJECT_READS_FACTOR * args.reads,
        ),
        ("page of 500".to_owned(), Some("?limit=500"), args.reads),
        (format!("list of {}", args.objects), Some(""), args.reads),
    ] {
        let (p50, p99) = fill::timed(reads, async |number| {
            let object = format!("/{}", fill::name(random.random_range(0..args.objects)));
            let revision = random.random_range(revisions.clone());
            let path = format!("/at/{revision}{CONFIG_MAPS}{}", query.unwrap_or(&object));
            api.get(number as usize, &path).await.map(drop)
        })
        .await?;
        let row = Row {
            what: format!("{what} at a past revision"),
            result: format!("p50 {p50:.1} ms, p99 {p99:.1} ms"),
        };
        report::progress(&format!("{}: {}", row.what, row.result));
        rows.push(row);
    }
    Ok(rows)
}

/// Scales Deployments sequentially, so that the controllers make many small rounds. No node exists, so the pods stay pending.
async fn scale(api: &Api, scalings: u64) -> Result<()> {
    let deployments = format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments");
    for number in 0..scalings {
        let name = format!("web-{}", number % DEPLOYMENTS);
        let labels = json!({"app": name});
        let deployment = json!({
            "kind": "Deployment", "apiVersion": "apps/v1", "metadata": {"name": name, "labels": labels},
            "spec": {
                "replicas": number / DEPLOYMENTS % 2 + 1, "selector": {"matchLabels": labels},
                "template": {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": "web"}]}},
            },
        });
        let (method, path) = if number < DEPLOYMENTS {
            (Method::POST, deployments.clone())
        } else {
            (Method::PUT, format!("{deployments}/{name}"))
        };
        let body = Bytes::from(deployment.to_string());
        api.call(0, method, &path, body).await?;
    }
    Ok(())
}

/// A page may be empty, so the time until a page has an item, or the search ends, is measured too.
async fn search(api: &Api, filter: &str, reads: u64) -> Result<Row> {
    let path = format!("/reckon/v1/changes?limit=100&{filter}");
    let first_page = async |number| api.get(number as usize, &path).await.map(drop);
    let (p50, p99) = fill::timed(reads, first_page).await?;
    let (started, mut next) = (Instant::now(), path.clone());
    let reached = loop {
        let page: Value = serde_json::from_slice(&api.get(0, &next).await?)?;
        match page["continue"].as_str() {
            _ if page["items"].get(0).is_some() => break "first match",
            Some(token) => next = format!("{path}&continue={token}"),
            None => break "no match",
        }
    };
    let ms = started.elapsed().as_millis();
    let row = Row {
        what: format!("changes?{filter}"),
        result: format!("first page p50 {p50:.0} ms, p99 {p99:.0} ms; {reached} after {ms} ms"),
    };
    report::progress(&format!("{}: {}", row.what, row.result));
    Ok(row)
}

async fn replay(api: &Api, from: u64, to: u64) -> Result<Row> {
    let path = format!("/reckon/v1/replay?from={from}&to={to}");
    let lines = api.get(0, &path).await?;
    let last = lines.trim_ascii().rsplit(|byte| *byte == b'\n').next();
    let summary: Value = serde_json::from_slice(last.unwrap_or_default())?;
    ensure!(
        summary["type"] == "summary" && summary["equal"] == summary["rounds"],
        "not every round was equal: {summary}"
    );
    let rate = summary["roundsPerSecond"].as_f64().unwrap_or_default();
    Ok(Row {
        what: "replay".into(),
        result: format!(
            "{rate:.0} rounds/s; {} rounds with {} decisions",
            summary["rounds"], summary["decisions"]
        ),
    })
}

async fn export(cluster: &Cluster, paths: &Paths, format: &str, revisions: u64) -> Result<Row> {
    report::progress(&format!("history: export as {format}"));
    let kubeconfig = cluster.pki.kubeconfig(&cluster.addresses()[0])?;
    let started = Instant::now();
    let mut command = Command::new(&paths.reckon)
        .args(["export", "--format", format])
        .env("KUBECONFIG", kubeconfig)
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .context("failed to start reckon export")?;
    let pid = command.id().context("reckon export has exited")?;
    let mut output = command.stdout.take().context("no standard output")?;
    let (mut buffer, mut bytes, mut samples) = (vec![0; SAMPLE_BYTES], 0, Vec::new());
    while let read @ 1.. = output.read(&mut buffer).await? {
        if bytes / SAMPLE_BYTES < (bytes + read) / SAMPLE_BYTES {
            // The command may have exited before its last output is read.
            let sample = resident_bytes(pid).ok().zip(cluster.resident_of(0).ok());
            samples.extend(sample);
        }
        bytes += read;
    }
    ensure!(command.wait().await?.success(), "reckon export failed");
    let seconds = started.elapsed().as_secs_f64();
    let peak = |samples: &[(u64, u64)]| {
        let (command, server): (Vec<_>, Vec<_>) = samples.iter().copied().unzip();
        [command, server].map(|each| each.into_iter().max().unwrap_or(0) as f64 / MIB)
    };
    let [early_command, early_server] = peak(&samples[..samples.len().div_ceil(5)]);
    let [command, server] = peak(&samples);
    Ok(Row {
        what: format!("export as {format}"),
        result: format!(
            "{:.0} revisions/s, {:.0} MiB in {seconds:.0} s; peak MiB in the first fifth and overall: \
             command {early_command:.0} and {command:.0}, server {early_server:.0} and {server:.0}",
            revisions as f64 / seconds,
            bytes as f64 / MIB
        ),
    })
}
