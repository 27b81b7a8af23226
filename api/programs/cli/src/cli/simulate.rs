//! `reckon simulate`: its flags. The simulation itself is the crate `simulations`.

use std::fmt;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use client::input::duration;
use simulations::{InjectedBug, Mode, Options, SimulateArguments, simulate};
use tokio::time::Instant;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::{format::Writer, time::FormatTime};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon simulate --seed 7
  reckon simulate --seed 7 --steps 2000
  reckon simulate --seeds 1..50
  reckon simulate --consensus --budget 10m

Seeds run on all cores, and a failure does not stop them. Failures are grouped by invariant at the end, and the exit code is then 1.

The same seed gives the same final digest. Builds without --cfg tokio_unstable, such as those from 'cargo install', cannot guarantee \
this and print a warning.")]
pub struct Args {
    /// The random seed that determines the whole run
    #[arg(long, value_name = "S", default_value_t = 1, conflicts_with = "seeds")]
    seed: u64,
    /// The number of steps, each one second of virtual time
    #[arg(long, value_name = "N", default_value_t = Options::STEPS)]
    steps: u64,
    /// Run once for each seed in this inclusive range
    #[arg(long, value_name = "A..B", value_parser = range)]
    seeds: Option<(u64, u64)>,
    /// Start no seed after this time. Without --seeds, run new seeds until then
    #[arg(long, value_name = "DURATION", value_parser = duration::seconds, conflicts_with = "seed")]
    budget: Option<u64>,
    /// Simulate only Raft and the store, with rollbacks of disks. A seed is much faster
    #[arg(long, conflicts_with_all = ["steps", "planted"])]
    consensus: bool,
    /// For tests: inject this bug, to confirm that the checks detect it
    #[arg(long, value_name = "BUG", value_parser = planted, hide = true)]
    planted: Option<InjectedBug>,
}

pub fn run(args: Args) -> Result<ExitCode> {
    log_in_virtual_time();
    if !simulations::REPRODUCIBLE {
        client::output::eprint_line(
            "warning: seeds are not reproducible in this build: the checks run, but the same seed may give different results. Build in \
             a checkout, or with RUSTFLAGS='--cfg tokio_unstable'",
        );
    }
    let seeds = match (args.seeds, args.budget) {
        (Some((first, last)), _) => Some(first..=last),
        (None, Some(_)) => None,
        (None, None) => Some(args.seed..=args.seed),
    };
    let mode = if args.consensus {
        Mode::Consensus
    } else {
        Mode::Full {
            steps: args.steps,
            planted: args.planted,
        }
    };
    let arguments = SimulateArguments {
        seeds,
        budget: args.budget.map(Duration::from_secs),
        mode,
    };
    simulate(&arguments, client::output::line)?;
    Ok(ExitCode::SUCCESS)
}

/// With `RECKON_LOG`, what the servers and nodes say, at seconds of virtual time.
fn log_in_virtual_time() {
    let Ok(filter) = EnvFilter::try_from_env("RECKON_LOG") else {
        return;
    };
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_timer(VirtualTime(Instant::now()))
        .with_writer(std::io::stderr)
        .with_ansi(false)
        // As for members: a line that nobody reads is no reason to panic.
        .log_internal_errors(false)
        .init();
}

/// Tokio's clock, which a simulation advances; of the first seed only, for each has a clock of its own.
struct VirtualTime(Instant);

impl FormatTime for VirtualTime {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        write!(writer, "{:9.3}", self.0.elapsed().as_secs_f64())
    }
}

fn range(text: &str) -> Result<(u64, u64), String> {
    let ends = text
        .split_once("..")
        .and_then(|(first, last)| Some((first.parse().ok()?, last.parse().ok()?)));
    ends.filter(|(first, last)| first <= last)
        .ok_or_else(|| format!("invalid seed range '{text}': expected A..B"))
}

fn planted(name: &str) -> Result<InjectedBug, String> {
    InjectedBug::named(name).ok_or_else(|| {
        format!(
            "unknown bug '{name}': expected one of {:?}",
            InjectedBug::ALL
        )
    })
}
