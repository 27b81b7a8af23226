//! Reads at a random past revision. Their cost must depend on the objects that existed then, not on the size of the history.
//!
//! There are two shapes of history: many updates of a fixed set of objects, and many short-lived objects of which few exist at once.

use crate::api::{Api, CONFIG_MAPS};
use crate::cluster::{Cluster, Paths, System};
use crate::fill::{self, Sample, TextPool};
use crate::report::{self, table};
use crate::restart::{self, CONNECTIONS};
use anyhow::{Context, Result};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde::Serialize;

/// kubectl's page size.
const PAGE: usize = 500;

#[derive(clap::Args, Clone)]
#[group(skip)]
pub struct Args {
    #[command(flatten)]
    pub restart: restart::Args,
    /// Short-lived objects to create and delete, with two events each
    #[arg(long, default_value_t = 1_000_000)]
    pub names: u64,
    /// Sequential reads to measure of each kind; a tenth as many for full lists
    #[arg(long, default_value_t = 2_000)]
    pub reads: u64,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    shape: &'static str,
    events: u64,
    what: String,
    p50_ms: f64,
    p99_ms: f64,
}

/// `updated`: a cluster that holds the first shape already, from `restart`.
pub async fn run(args: &Args, paths: &Paths, updated: Option<Cluster>) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    let objects = args.restart.objects;
    let text = TextPool::new(args.restart.object_bytes);
    let mut cluster = match updated {
        Some(cluster) => cluster,
        None => {
            let events = *args.restart.events.iter().max().context("no --events")?;
            report::progress(&format!("past: {objects} objects, {events} events"));
            let cluster = started(paths).await?;
            let api = Api::new(&cluster, CONNECTIONS)?;
            fill::create(&api, objects, &text).await?;
            fill::update(&api, objects, events.saturating_sub(objects), &text).await?;
            cluster
        }
    };
    let api = Api::new(&cluster, CONNECTIONS)?;
    let now = api.revision().await?;
    // All objects exist from this revision on. The margin covers the few hundred events of the cluster's bootstrap.
    let since = objects + (now - objects) / 100 + 1_000;
    let mut random = StdRng::seed_from_u64(3);
    let samples: Vec<Sample> = (0..args.reads)
        .map(|_| {
            let name = fill::name(random.random_range(0..objects));
            (name, random.random_range(since.min(now)..=now))
        })
        .collect();
    rows.extend(read(args, "updates of the same", &api, now, &samples).await?);
    cluster.stop().await?;
    drop(cluster);
    paths.clear()?;

    report::progress(&format!("past: {} short-lived objects", args.names));
    let mut cluster = started(paths).await?;
    let api = Api::new(&cluster, CONNECTIONS)?;
    let samples = fill::churn(&api, args.names, &text).await?;
    let now = api.revision().await?;
    rows.extend(read(args, "come and gone", &api, now, &samples).await?);
    cluster.stop().await?;
    show(&rows);
    Ok(rows)
}

/// A new cluster with the benchmarks' namespace.
pub async fn started(paths: &Paths) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(System::Reckon, paths)?;
    cluster.start().await?;
    Api::new(&cluster, 1)?.create_namespace().await?;
    Ok(cluster)
}

async fn read(
    args: &Args,
    shape: &'static str,
    api: &Api,
    events: u64,
    samples: &[Sample],
) -> Result<Vec<Row>> {
    api.wait_until_packed().await?;
    report::progress(&format!("past: reading ({shape})"));
    let mut random = StdRng::seed_from_u64(4);
    let mut draw = || samples[random.random_range(0..samples.len())].clone();
    let row = |what: String, (p50_ms, p99_ms)| Row {
        shape,
        events,
        what,
        p50_ms,
        p99_ms,
    };
    let object = fill::timed(args.reads, async |number| {
        let (name, revision) = draw();
        let path = format!("/at/{revision}{CONFIG_MAPS}/{name}");
        api.get(number as usize, &path).await.map(drop)
    })
    .await?;
    let page = fill::timed(args.reads, async |number| {
        let (_, revision) = draw();
        let path = format!("/at/{revision}{CONFIG_MAPS}?limit={PAGE}");
        api.get(number as usize, &path).await.map(drop)
    })
    .await?;
    let mut max_bytes = 0;
    let full_list = fill::timed(args.reads.div_ceil(10), async |number| {
        let (_, revision) = draw();
        let path = format!("/at/{revision}{CONFIG_MAPS}");
        max_bytes = max_bytes.max(api.get(number as usize, &path).await?.len());
        Ok(())
    })
    .await?;
    Ok(vec![
        row("an object".to_owned(), object),
        row(format!("a page of {PAGE}"), page),
        row(
            format!("a list, up to {:.1} MB", max_bytes as f64 / 1e6),
            full_list,
        ),
    ])
}

fn show(rows: &[Row]) {
    let mut table = table(&["revisions", "history", "read", "p50 ms", "p99 ms"]);
    for row in rows {
        table.add_row([
            row.events.to_string(),
            row.shape.to_owned(),
            row.what.clone(),
            format!("{:.2}", row.p50_ms),
            format!("{:.2}", row.p99_ms),
        ]);
    }
    println!("\nReads as of a random past revision");
    println!("{table}");
}
