//! Reckon's proposals against etcd's puts, and linearizable reads of both: one unary call each, to each member in turn.
//!
//! Only one system runs at a time. In each round and for each number of clients, both take a turn in alternating order, so that background
//! load affects both. Data directories are kept, so each turn continues from the system's previous one.
//!
//! Both systems defer some disk writes. So bytes are counted from when the members are ready until they exit, and divided by all writes of
//! that period, including the unmeasured ones.

use crate::cluster::{Cluster, Paths, System};
use crate::goals;
use crate::load::{self, Measurement, Operation, Plan, ValuePool};
use crate::report::{self, Row};
use anyhow::Result;
use std::collections::BTreeMap;
use std::time::Duration;

/// The size of the key space.
pub const KEYS: u32 = 10_000;
pub const CONNECTIONS: usize = 12;
pub const VALUE_BYTES: usize = 1_024;

#[derive(clap::Args, Clone)]
#[group(skip)]
pub struct Args {
    /// Numbers of concurrent clients, each with one request in flight
    #[arg(long, value_delimiter = ',', default_value = "1,16,64,256")]
    pub clients: Vec<usize>,
    /// HTTP/2 connections that the clients share and rotate through, spread evenly over the three members
    #[arg(long, default_value_t = CONNECTIONS)]
    pub connections: usize,
    /// Seconds to measure for each row and round
    #[arg(long, value_name = "SECONDS", default_value_t = 10.0)]
    pub duration: f64,
    /// Seconds of unmeasured load before each measurement
    #[arg(long, value_name = "SECONDS", default_value_t = 3.0)]
    pub warm_up: f64,
    /// How often each row is measured; the results are combined
    #[arg(long, default_value_t = 4)]
    pub rounds: usize,
    /// Bytes of a value
    #[arg(long, value_name = "BYTES", default_value_t = VALUE_BYTES)]
    pub value: usize,
    /// Measure one system alone
    #[arg(long, value_enum)]
    pub only: Option<Only>,
    /// Skip the reads
    #[arg(long)]
    pub no_reads: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Only {
    Etcd,
    Reckon,
}

pub async fn run(args: &Args, paths: &Paths) -> Result<Vec<Row>> {
    let mut clusters = Vec::new();
    if args.only != Some(Only::Reckon) {
        clusters.push(Cluster::prepare(System::Etcd, paths)?);
    }
    if args.only != Some(Only::Etcd) {
        clusters.push(Cluster::prepare(System::Reckon, paths)?);
    }
    let values = ValuePool::new(args.value);
    let mut sums: BTreeMap<(bool, usize, bool), Measurement> = BTreeMap::new();
    for round in 0..args.rounds {
        for (row, clients) in args.clients.iter().enumerate() {
            let mut in_turn: Vec<_> = clusters.iter_mut().collect();
            // Alternate which system goes first, between rows and between rounds.
            if (round + row) % 2 == 1 {
                in_turn.reverse();
            }
            for cluster in in_turn {
                let system = cluster.system();
                report::progress(&format!(
                    "round {} of {}: {system}, {clients} clients",
                    round + 1,
                    args.rounds
                ));
                for (operation, measured) in turn(args, cluster, *clients, &values).await? {
                    let key = (
                        operation == Operation::Get,
                        *clients,
                        system == System::Reckon,
                    );
                    sums.entry(key).or_default().add(&measured);
                }
            }
        }
    }
    let rows = sums.iter().map(|((reads, clients, reckon), measured)| {
        let operation = if *reads {
            Operation::Get
        } else {
            Operation::Put
        };
        let system = if *reckon {
            System::Reckon
        } else {
            System::Etcd
        };
        Row::new(operation, system, *clients, measured)
    });
    let rows: Vec<Row> = rows.collect();
    report::writes(&rows);
    goals::show(&rows);
    Ok(rows)
}

/// One turn: starts the cluster, fills it, measures writes and reads, and stops it.
async fn turn(
    args: &Args,
    cluster: &mut Cluster,
    clients: usize,
    values: &ValuePool,
) -> Result<Vec<(Operation, Measurement)>> {
    cluster.start().await?;
    let connections = cluster.connections(args.connections.min(clients)).await?;
    let plan = Plan {
        operation: Operation::Put,
        clients,
        warm_up: Duration::from_secs_f64(args.warm_up),
        duration: Duration::from_secs_f64(args.duration),
        keys: KEYS,
        values: values.clone(),
    };
    let before = cluster.usage()?;
    load::fill(&plan, &connections).await?;
    let mut puts = load::run(&plan, &connections, || cluster.usage()).await?;
    let mut measured = Vec::new();
    if !args.no_reads {
        let plan = Plan {
            operation: Operation::Get,
            ..plan
        };
        let gets = load::run(&plan, &connections, || cluster.usage()).await?;
        measured.push((Operation::Get, gets));
    }
    puts.succeeded += u64::from(KEYS);
    puts.written_bytes = (cluster.stop().await? - before).written_bytes;
    measured.push((Operation::Put, puts));
    Ok(measured)
}
