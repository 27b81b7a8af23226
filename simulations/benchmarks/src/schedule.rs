//! The scheduler's throughput, the servers' memory per pod, and the gap in binds when the leader is killed.
//!
//! Each case has a fresh cluster. Its nodes are API objects without agents, so a pod is bound and never starts.

mod binds;
mod objects;

use crate::api::{Api, NAMESPACE};
use crate::cluster::{Cluster, MEMBERS, Paths};
use crate::fill;
use crate::past::started;
use crate::report::{progress, table};
use crate::snapshot::leader;
use anyhow::Result;
use binds::Binds;
use http::Method;
use serde::Serialize;
use serde_json::Value;
use std::time::Duration;
use tokio::time::{Instant, interval, sleep, timeout};

const REPLICAS: u64 = 100;
/// The cluster counts as idle when its revision has not changed for this long.
const QUIET: Duration = Duration::from_secs(3);
/// The interval at which pods are created during the failover.
const PROBE_INTERVAL: Duration = Duration::from_millis(20);
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// Binds that are awaited before and after the kill.
const PROBES: u64 = 50;

#[derive(clap::Args, Clone)]
pub struct Args {
    /// The cases to run [default: all]
    #[arg(long, value_delimiter = ',')]
    cases: Vec<Case>,
    #[arg(long, default_value_t = 1_000)]
    nodes: u64,
    #[arg(long, default_value_t = 10_000)]
    pods: u64,
    /// Nodes of the case `large`
    #[arg(long, default_value_t = 5_000)]
    large_nodes: u64,
    /// Pods of the case `large`
    #[arg(long, default_value_t = 150_000)]
    large_pods: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
enum Case {
    /// Pods without constraints
    Plain,
    /// Each Deployment must spread evenly over ten zones
    Spread,
    /// No two pods of a Deployment may share a node
    AntiAffinity,
    /// Every node is full, and each pod must preempt one other
    Preemption,
    /// Pods without constraints, in a large cluster
    Large,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    case: Case,
    nodes: u64,
    pods: u64,
    bound_per_s: f64,
    /// The growth of a server's resident memory, as the mean of all servers.
    kb_per_pod: f64,
    /// The longest time between two binds around a kill -9 of the leader.
    failover_gap_s: f64,
}

pub async fn run(args: &Args, paths: &Paths) -> Result<Vec<Row>> {
    let cases = match args.cases.as_slice() {
        [] => <Case as clap::ValueEnum>::value_variants(),
        cases => cases,
    };
    let mut rows = Vec::new();
    for case in cases {
        let mut cluster = started(paths).await?;
        rows.push(measure(*case, args, &mut cluster).await?);
        cluster.kill().await?;
        paths.clear()?;
    }
    let headers = [
        "case",
        "nodes",
        "pods",
        "bound/s",
        "KB/pod",
        "failover gap s",
    ];
    let mut table = table(&headers);
    for row in &rows {
        table.add_row([
            format!("{:?}", row.case),
            row.nodes.to_string(),
            row.pods.to_string(),
            format!("{:.0}", row.bound_per_s),
            format!("{:.1}", row.kb_per_pod),
            format!("{:.2}", row.failover_gap_s),
        ]);
    }
    println!("\nPods of Deployments, from their creation to their bind\n{table}");
    Ok(rows)
}

async fn measure(case: Case, args: &Args, cluster: &mut Cluster) -> Result<Row> {
    let (nodes, pods) = match case {
        Case::Large => (args.large_nodes, args.large_pods),
        Case::Preemption => (args.nodes, args.nodes * objects::VICTIMS_PER_NODE),
        _ => (args.nodes, args.pods),
    };
    let deployments = pods.div_ceil(REPLICAS);
    let pods = deployments * REPLICAS;
    progress(&format!("schedule: {case:?}, {nodes} nodes, {pods} pods"));
    let api = Api::new(cluster, MEMBERS)?;
    create(&api, "/api/v1/nodes", nodes, objects::node).await?;
    if case == Case::Preemption {
        let classes = "/apis/scheduling.k8s.io/v1/priorityclasses";
        create(&api, classes, 1, |_| objects::priority_class()).await?;
        create(&api, &pods_path(), pods, objects::victim).await?;
    }
    wait_until_idle(&api).await?;
    let before: u64 = cluster.resident()?.iter().sum();

    let leader = leader(&api).await?;
    let follower = (leader + 1) % MEMBERS;
    let mut binds = Binds::watch(&api, follower, objects::MEASURED).await?;
    let path = format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments");
    let deployment = |number| objects::deployment(case, number, REPLICAS);
    let start = Instant::now();
    tokio::try_join!(
        create(&api, &path, deployments, deployment),
        binds.wait_for(pods)
    )?;
    let bound_per_s = pods as f64 / start.elapsed().as_secs_f64();
    progress(&format!("schedule: {bound_per_s:.0} pods bound/s"));
    drop(binds);
    wait_until_idle(&api).await?;
    let grown = cluster
        .resident()?
        .iter()
        .sum::<u64>()
        .saturating_sub(before);
    Ok(Row {
        case,
        nodes,
        pods,
        bound_per_s,
        kb_per_pod: grown as f64 / 1e3 / MEMBERS as f64 / pods as f64,
        failover_gap_s: failover_gap(&api, cluster).await?.as_secs_f64(),
    })
}

/// Creates pods at a steady rate through a follower, and kills the leader meanwhile.
async fn failover_gap(api: &Api, cluster: &mut Cluster) -> Result<Duration> {
    let leader = leader(api).await?;
    let follower = (leader + 1) % MEMBERS;
    let mut binds = Binds::watch(api, follower, objects::PROBE).await?;
    let creating = async {
        let mut ticks = interval(PROBE_INTERVAL);
        for number in 0..=u64::MAX {
            ticks.tick().await;
            let (api, body) = (api.clone(), objects::probe(number).to_string());
            // A create may fail while there is no leader, and the next one takes its place.
            tokio::spawn(timeout(PROBE_TIMEOUT, async move {
                api.call(follower, Method::POST, &pods_path(), body.into())
                    .await
            }));
        }
    };
    let measuring = async {
        binds.wait_for(PROBES).await?;
        cluster.kill_one(leader).await?;
        binds.wait_for(PROBES).await
    };
    tokio::select! {
        () = creating => unreachable!("the creation of pods has no end"),
        gap = measuring => gap,
    }
}

fn pods_path() -> String {
    format!("/api/v1/namespaces/{NAMESPACE}/pods")
}

async fn create(api: &Api, path: &str, count: u64, object: impl Fn(u64) -> Value) -> Result<()> {
    fill::each(count, "objects created", |number, _| {
        let (api, path, body) = (api.clone(), path.to_owned(), object(number).to_string());
        async move {
            let created = api.call(number as usize, Method::POST, &path, body.into());
            created.await.map(drop)
        }
    })
    .await
}

async fn wait_until_idle(api: &Api) -> Result<()> {
    loop {
        let before = api.revision().await?;
        sleep(QUIET).await;
        if api.revision().await? == before {
            return Ok(());
        }
    }
}
