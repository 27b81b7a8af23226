//! The command line: what commands there are, and what those that talk to a cluster share. A command a file.
//!
//! Commands print to standard output what was asked for and nothing else; what is said on the way goes to standard error.

mod agent;
mod backup;
mod certificate;
mod client;
mod completion;
mod config_file;
mod demo_image;
mod diff;
mod duration;
mod history;
mod hold;
mod join;
mod kubeconfig;
mod lines;
mod member;
mod offline;
mod output;
mod parent;
mod resource;
mod restore;
mod server;
mod simulate;
mod status;
mod survey;
mod token;
mod up;
mod user_kubeconfig;
mod verify;
mod version;
mod why;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{CommandFactory, Parser, Subcommand};
use tokio::signal::unix::{SignalKind, signal};

pub use client::{Client, Failure};
pub use kubeconfig::{
    ALIAS, Cluster, Context as KubeContext, Kubeconfig, NamedCluster, NamedContext, NamedUser, User,
};
pub use output::{tell, yaml};
pub use server::REMOVED;

use output::Format;

/// What members log unless told otherwise. openraft tells each message that did not get through.
const DEFAULT_LOG: &str = "info,openraft=error";
/// Revisions that a cluster passes over where another may have given them out: far more than one writes between two looks of its archive, or
/// while one of its servers lags.
const REVISION_GAP: u64 = 1_000_000;
const EXAMPLES: &str = "\
Examples:
  sudo reckon up                        three servers and an agent on this machine, in ./reckon-data
  reckon up --agents 0                  the servers alone: needs neither root nor containerd
  sudo reckon server --init             the first server of a cluster on several machines
  export KUBECONFIG=$PWD/reckon-data/admin.kubeconfig
  kubectl create deployment web --image=IMAGE --replicas=3
  reckon history deployment/web         who changed it, when, and what
  reckon why pod/NAME                   from a pod back to the command that made it";

/// A Kubernetes whose database is its history
///
/// Every change of desired state is an event in a replicated log. Unmodified kubectl works against it, and any read can name a
/// past revision or time.
#[derive(Parser)]
#[command(name = "reckon", version, after_help = EXAMPLES, arg_required_else_help = true, propagate_version = true)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Start a whole cluster on this machine: servers, agents, certificates, kubeconfig
    Up(up::Args),
    /// Run one server
    Server(server::Args),
    /// Run one node agent, or simulated nodes
    Agent(agent::Args),
    /// Show the members: who leads, how far each is, and its digest
    Status(status::Args),
    /// Show the servers, and let them come and go
    Member(member::Args),
    /// Create, list and delete the tokens with which servers and agents join
    Token(token::Args),
    /// Print a kubeconfig with a new certificate for a user and groups
    Kubeconfig(user_kubeconfig::Args),
    /// List every change of an object: revision, time, actor, intent, what changed
    History(history::Args),
    /// Print the chain of causes from an object back to a user's act
    Why(why::Args),
    /// Show how an object differs between two revisions or times
    Diff(diff::Args),
    /// Make objects, a namespace or everything what they were at a moment; or a new cluster, from a backup
    Restore(restore::Args),
    /// Write history to a directory or an object store, and look at what is there
    Backup(backup::Args),
    /// Keep history from being pruned, from a moment on, until it is released
    Hold(hold::Args),
    /// Check every digest of the history
    Verify(verify::Args),
    /// Run the production code on a simulated network, disk and clock
    Simulate(simulate::Args),
    /// Make an image of a small web server, for a first deployment without a registry
    DemoImage(demo_image::Args),
    /// Print a shell's completion script
    Completion(completion::Args),
    /// Print the version
    Version(version::Args),
}

/// The process's command line, completed from the file that `--config` names.
pub fn parse() -> Result<Cli> {
    let arguments = config_file::expand(&Cli::command(), std::env::args_os().collect())?;
    Ok(Cli::parse_from(arguments))
}

pub fn run(cli: Cli) -> Result<ExitCode> {
    match cli.command {
        Command::Up(args) => up::run(args),
        Command::Server(args) => server::run(args),
        Command::Agent(args) => agent::run(args),
        Command::Status(args) => block_on(status::run(args)),
        Command::Member(args) => block_on(member::run(args)),
        Command::Token(args) => block_on(token::run(args)),
        Command::Kubeconfig(args) => block_on(user_kubeconfig::run(args)),
        Command::History(args) => block_on(history::run(args)),
        Command::Why(args) => block_on(why::run(args)),
        Command::Diff(args) => block_on(diff::run(args)),
        Command::Restore(args) => block_on(restore::run(args)),
        Command::Backup(args) => block_on(backup::run(args)),
        Command::Hold(args) => block_on(hold::run(args)),
        Command::Verify(args) => block_on(verify::run(args)),
        Command::Simulate(args) => simulate::run(args),
        Command::DemoImage(args) => demo_image::run(args),
        Command::Completion(args) => completion::run(args),
        Command::Version(args) => version::run(args),
    }
}

/// What every command that talks to a cluster takes.
#[derive(clap::Args)]
struct Connection {
    /// How to reach the cluster [default: the files of $KUBECONFIG, else admin.kubeconfig in ./reckon-data or /var/lib/reckon]
    #[arg(long, value_name = "FILE", global = true)]
    kubeconfig: Option<PathBuf>,
    /// The kubeconfig's context to use [default: its current one]
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
    /// Print for programs
    #[arg(short, long, value_name = "FORMAT", value_enum)]
    output: Option<Format>,
}

impl Connection {
    fn client(&self) -> Result<Client> {
        Client::new(&Kubeconfig::read(&self.paths())?, self.context.as_deref())
    }

    fn paths(&self) -> Vec<PathBuf> {
        if let Some(path) = &self.kubeconfig {
            return vec![path.clone()];
        }
        let list = std::env::var_os("KUBECONFIG").unwrap_or_default();
        let paths: Vec<PathBuf> = std::env::split_paths(&list)
            .filter(|path| !path.as_os_str().is_empty())
            .collect();
        if !paths.is_empty() {
            return paths;
        }
        let [of_up, of_server] = ["reckon-data", server::DATA_DIR]
            .map(|directory| Path::new(directory).join(crate::kubeconfig::ADMIN_FILE));
        match !of_up.exists() && of_server.exists() {
            true => vec![of_server],
            false => vec![of_up],
        }
    }
}

/// Clients need one thread.
fn block_on<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the async runtime")?
        .block_on(future)
}

/// Who works on a server's directory: the user of this process.
fn operator() -> String {
    let user = nix::unistd::User::from_uid(nix::unistd::geteuid());
    let user = user.ok().flatten().map(|user| user.name);
    user.unwrap_or_else(|| "unknown".to_owned())
}

/// What a member says goes to standard error, which `reckon up` keeps as its log. `RECKON_LOG` says how much (`info`, `raft=debug`).
fn log_to_stderr() {
    let filter = tracing_subscriber::EnvFilter::try_from_env("RECKON_LOG")
        .unwrap_or_else(|_| DEFAULT_LOG.into());
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(false)
        // Of a line that cannot be written, for nobody reads it any more or the disk is full, it would tell by `eprintln!`: that panics,
        // and ends whatever wanted to log.
        .log_internal_errors(false)
        .init();
}

/// As shells tell of a program that Ctrl-C has ended.
const STOPPED: u8 = 130;

/// Resolves at SIGTERM or Ctrl-C. Must be called on the runtime.
fn asked_to_stop() -> Result<impl Future<Output = ()>> {
    let listen = |kind| signal(kind).context("cannot listen for signals");
    let (mut terminate, mut interrupt) = (
        listen(SignalKind::terminate())?,
        listen(SignalKind::interrupt())?,
    );
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Command;

    /// The width that help is wrapped to where a terminal has more, or there is none.
    const WIDTH: usize = 100;

    fn check(command: &Command) {
        let help = command.get_after_help().map(ToString::to_string);
        let help = help.unwrap_or_default();
        let lines: Vec<&str> = help.lines().collect();
        for (number, line) in lines.iter().enumerate() {
            let next = lines.get(number + 1).copied().unwrap_or_default();
            let is_example = line.starts_with(' ');
            let right = match is_example {
                true => line.chars().count() <= WIDTH,
                false => next.is_empty() || next.starts_with(' ') || line.is_empty(),
            };
            assert!(right, "{}: {line:?} is broken twice", command.get_name());
        }
        command.get_subcommands().for_each(check);
    }

    /// A paragraph is one line, which the terminal's width breaks, and an example fits.
    #[test]
    fn help_is_broken_where_the_terminal_ends() {
        check(&Cli::command());
    }
}
