//! Benchmarks this build on the local machine: `make bench-log`.
//!
//! It starts real three-member clusters on loopback and one disk, and sends them client requests. It is not a test: the results depend on
//! the machine and need interpretation. `writes` compares Reckon with etcd; `restart`, `past`, `watchers` and `snapshot` measure how
//! Reckon's own features scale.

mod api;
mod cluster;
mod compare;
mod fairness;
mod fill;
mod goals;
mod history;
mod load;
mod past;
mod pki;
mod report;
mod restart;
mod schedule;
mod snapshot;
mod usage;
mod watchers;
mod writes;

use anyhow::{Context, Result, bail};
use clap::{Parser, Subcommand};
use cluster::Paths;
use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use serde_json::{Map, Value, to_value};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Benchmarks Reckon against etcd, with three local servers each on one disk
#[derive(Parser)]
#[command(after_help = "\
Examples:
  reckon-benchmarks writes --clients 64,256 --duration 20
  reckon-benchmarks writes --only reckon --no-reads --clients 64
  reckon-benchmarks --json out.json all
  reckon-benchmarks --reckon before/reckon compare after/reckon

Both systems run with mutual TLS, sync every write, and are driven by the same generator, which runs on the same
machine and competes for its CPU: the second table shows by how much.")]
struct Cli {
    #[command(subcommand)]
    command: Benchmark,
    /// A directory on the disk to measure. The data created in it is removed at the end [default: the system's temporary directory]
    #[arg(long, global = true, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The etcd binary
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "RECKON_ETCD",
        default_value = "etcd"
    )]
    etcd: PathBuf,
    /// A release build of the reckon binary [default: next to this program]
    #[arg(long, global = true, value_name = "FILE")]
    reckon: Option<PathBuf>,
    /// Also write the results to this file as JSON
    #[arg(long, global = true, value_name = "FILE")]
    json: Option<PathBuf>,
}

#[derive(Subcommand)]
enum Benchmark {
    /// Writes and linearizable reads, compared with etcd
    Writes(writes::Args),
    /// Restart time and memory as the history of a fixed set of objects grows
    Restart(restart::Args),
    /// Objects and lists as of random past revisions
    Past(past::Args),
    /// Delivery latency with many watchers, and their effect on write latency
    Watchers(watchers::Args),
    /// The duration of a snapshot transfer, and its cost to the leader
    Snapshot(snapshot::Args),
    /// All of the above, one after another
    All(Box<All>),
    /// Searches, a list of the past, replay and export over a long history
    History(history::Args),
    /// Write latency while many clients list continuously
    Fairness(fairness::Args),
    /// Pods bound per second, memory per pod, and the gap in binds when the leader is killed
    Schedule(schedule::Args),
    /// Write performance of other builds of Reckon relative to this one, measured in short alternating turns
    Compare(compare::Args),
}

#[derive(clap::Args)]
struct All {
    #[command(flatten)]
    writes: writes::Args,
    #[command(flatten)]
    past: past::Args,
    #[command(flatten)]
    watchers: watchers::Args,
    #[command(flatten)]
    snapshot: snapshot::Args,
}

/// Calls allocate heavily, and the generator competes for CPU with the system under test.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // This fails only if a provider is already installed, and this is the only call.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let result = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("cannot start the async runtime")
        .and_then(|runtime| runtime.block_on(until_interrupted(Cli::parse())));
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// On Ctrl-C, dropping the run kills the members and removes their directories.
async fn until_interrupted(cli: Cli) -> Result<()> {
    tokio::select! {
        result = run(cli) => result,
        _ = tokio::signal::ctrl_c() => bail!("interrupted; all started servers were stopped"),
    }
}

async fn run(cli: Cli) -> Result<()> {
    let parent = cli.dir.unwrap_or_else(std::env::temp_dir);
    let directory = tempfile::Builder::new()
        .prefix("reckon-bench-")
        .tempdir_in(&parent)
        .with_context(|| format!("cannot create a directory in {}", parent.display()))?;
    check_disk(directory.path())?;
    let paths = Paths {
        directory: directory.path().to_path_buf(),
        etcd: cli.etcd,
        reckon: cli.reckon.map_or_else(sibling_binary, Ok)?,
    };
    let mut measured = Map::new();
    let mut record = |name: &str, rows: serde_json::Result<Value>| {
        measured.insert(name.to_owned(), rows?);
        anyhow::Ok(())
    };
    match &cli.command {
        Benchmark::Writes(args) => {
            check_etcd(args, &paths.etcd).await?;
            record("writes", to_value(writes::run(args, &paths).await?))?;
        }
        Benchmark::Restart(args) => {
            record("restart", to_value(restart::run(args, &paths).await?.0))?
        }
        Benchmark::Past(args) => record("past", to_value(past::run(args, &paths, None).await?))?,
        Benchmark::Watchers(args) => {
            record("watchers", to_value(watchers::run(args, &paths).await?))?
        }
        Benchmark::Snapshot(args) => {
            record("snapshot", to_value(snapshot::run(args, &paths).await?))?
        }
        Benchmark::History(args) => record("history", to_value(history::run(args, &paths).await?))?,
        Benchmark::Fairness(args) => {
            record("fairness", to_value(fairness::run(args, &paths).await?))?
        }
        Benchmark::Schedule(args) => {
            record("schedule", to_value(schedule::run(args, &paths).await?))?
        }
        Benchmark::Compare(args) => record("compare", to_value(compare::run(args, &paths).await?))?,
        Benchmark::All(args) => {
            check_etcd(&args.writes, &paths.etcd).await?;
            record("writes", to_value(writes::run(&args.writes, &paths).await?))?;
            paths.clear()?;
            record(
                "watchers",
                to_value(watchers::run(&args.watchers, &paths).await?),
            )?;
            paths.clear()?;
            record(
                "snapshot",
                to_value(snapshot::run(&args.snapshot, &paths).await?),
            )?;
            paths.clear()?;
            let (rows, cluster) = restart::run(&args.past.restart, &paths).await?;
            record("restart", to_value(rows))?;
            let rows = past::run(&args.past, &paths, Some(cluster)).await?;
            record("past", to_value(rows))?;
        }
    }
    if let Some(path) = cli.json {
        let text = serde_json::to_string_pretty(&Value::Object(measured))? + "\n";
        std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

/// Rejects tmpfs, where syncs are free and the results would be meaningless.
fn check_disk(directory: &Path) -> Result<()> {
    let system = statfs(directory).context("failed to determine the directory's file system")?;
    if system.filesystem_type() == TMPFS_MAGIC {
        bail!(
            "{} is on tmpfs: choose a directory on a disk with --dir",
            directory.display()
        );
    }
    Ok(())
}

/// Checks that etcd can be started, so that a run does not fail halfway.
async fn check_etcd(args: &writes::Args, program: &Path) -> Result<()> {
    if args.only == Some(writes::Only::Reckon) {
        return Ok(());
    }
    let version = tokio::process::Command::new(program)
        .arg("--version")
        .output()
        .await
        .with_context(|| {
            format!(
                "etcd is missing ({} can't be started): 'make bench-log' fetches Debian's; or 'apt-get install etcd-server', or name one with \
                 --etcd",
                program.display()
            )
        })?;
    let text = String::from_utf8_lossy(&version.stdout);
    report::progress(&format!(
        "comparing with {}",
        text.lines().next().unwrap_or("etcd")
    ));
    Ok(())
}

/// The `reckon` binary next to this program, which is from the same build.
fn sibling_binary() -> Result<PathBuf> {
    let own = std::env::current_exe().context("failed to find this program's path")?;
    let reckon = own.with_file_name("reckon");
    if !reckon.exists() {
        bail!(
            "{} is missing: build it with 'cargo build --release', or name one with --reckon",
            reckon.display()
        );
    }
    Ok(reckon)
}
