//! Runs seeds of the consensus simulation without the rest of the program, which takes much longer to build.

use clap::Parser;
use seed_runner::{Batch, new_seeds};
use std::fmt;
use std::process::ExitCode;
use std::time::Duration;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

/// Runs seeds of the consensus simulation. RECKON_LOG=info shows the servers' logs.
#[derive(Parser)]
struct Arguments {
    /// The first seed [default: a new one]
    #[arg(long)]
    seed: Option<u64>,
    /// How many seeds to run [default: 1, or as many as --seconds allows]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: Option<u64>,
    /// Start no seed after this time
    #[arg(long)]
    seconds: Option<u64>,
}

/// Prints the virtual time since the thread's first log line.
struct VirtualTime;

impl FormatTime for VirtualTime {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        thread_local!(static START: tokio::time::Instant = tokio::time::Instant::now());
        write!(
            writer,
            "{:8.3}",
            START.with(|start| start.elapsed().as_secs_f64())
        )
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Ok(filter) = EnvFilter::try_from_env("RECKON_LOG") {
        let subscriber = tracing_subscriber::fmt().with_env_filter(filter);
        subscriber.with_ansi(false).with_timer(VirtualTime).init();
    }
    let first = arguments.seed.unwrap_or_else(|| *new_seeds().start());
    let default_count = arguments.seconds.map_or(1, |_| u64::MAX);
    let count = arguments.seeds.unwrap_or(default_count);
    let batch = Batch {
        budget: arguments.seconds.map(Duration::from_secs),
        ..Batch::new(first..=first.saturating_add(count - 1))
    };
    let summary = batch.run(consensus_simulation::run, |result| match result {
        Ok(report) => println!("{report}"),
        Err(failure) => println!("FAILED {}", failure.headline()),
    });
    for group in summary.groups.values() {
        println!("\n{}", group.shortest);
    }
    println!("\nfrom seed {first}: {summary}");
    ExitCode::from(u8::from(summary.failed() > 0))
}
