//! The command line: the list of commands, and the flags and setup that they share. One file per command.
//!
//! Commands print their result to standard output, and progress and warnings to standard error.

mod agent;
mod backup;
mod certificate;
mod completion;
mod config_file;
mod demo_image;
mod export;
mod fork;
mod global_flags;
mod help;
mod import;
mod join;
mod mirror;
mod offline;
mod parent;
mod passphrase;
mod progress;
mod read_only;
mod recover;
mod recovery_key;
mod replay;
mod restore;
mod secrets;
mod server;
mod simulate;
mod up;
mod verify;

use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::FromArgMatches;
use clap::{CommandFactory, Parser, Subcommand};
use client::commands::{access, get, images, logs, plan};
use client::commands::{
    apply, blame, checkpoint, console, diff, effects, history, hold, kubeconfig, member, retention,
    revocation, shred, status, token, token_key, undo, usage, version, why,
};
use fork::{Query, WithBackup};

/// Revisions that a cluster passes over where another may have given them out: far more than one writes between two looks of its archive, or
/// while one of its servers lags.
const REVISION_GAP: u64 = 1_000_000;
/// The same for a move from or to Kubernetes, whose old control plane is stopped within minutes. In etcd, each costs a write.
const MIGRATION_GAP: u64 = 100_000;

const EXAMPLES: &str = "\
Examples:
  sudo reckon up                        three servers and an agent on this machine, in ./reckon-data
  reckon up --agents 0                  servers only; needs neither root nor containerd
  sudo reckon server --init             the first server of a cluster on several machines
  export KUBECONFIG=$PWD/reckon-data/admin.kubeconfig
  kubectl create deployment web --image=IMAGE --replicas=3
  reckon history deployment/web         who changed it, when, and how
  reckon why deployment/web             what is wrong with it, and which change did that";

/// A Kubernetes whose database is its history
///
/// Every change of desired state is an event in a replicated log. Unmodified kubectl works against it, and any read can specify a past
/// revision or time.
#[derive(Parser)]
#[command(name = "reckon", version, after_help = EXAMPLES, arg_required_else_help = true, propagate_version = true)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Start a complete cluster on this machine, with a kubeconfig
    Up(Box<up::Args>),
    /// Run a server (control plane member)
    Server(Box<server::Args>),
    /// Run a node agent, or simulated nodes
    Agent(Box<agent::Args>),
    /// Show the role, term, revision and digest of each server
    Status(status::Args),
    /// Open the web console in a browser, with the kubeconfig's identity
    Console(console::Args),
    /// List, add, promote and remove servers, and transfer leadership
    Member(member::Args),
    /// Create, list and delete join tokens for servers and agents
    Token(token::Args),
    /// List, rotate and retire the keys that sign service account tokens
    TokenKey(token_key::Args),
    /// Print a kubeconfig with a new client certificate for a user
    Kubeconfig(kubeconfig::Args),
    /// Revoke certificates, and list the revocations
    Certificate(revocation::Args),
    /// Apply a set of manifests as one event, or not at all
    Apply(apply::Args),
    /// List who changed an object, a kind, a namespace or the cluster, and when
    History(WithBackup<history::Args>),
    /// Write history as JSON Lines, a Kubernetes audit log or Parquet, or all objects to etcd
    Export(Box<export::Args>),
    /// Record a Kubernetes cluster, and serve its history read-only
    Mirror(Box<mirror::Args>),
    /// Take over the control plane of a kubeadm-style cluster
    Import(Box<import::Args>),
    /// List objects as they were at a past moment
    Get(get::Args),
    /// Print a container's log, also of a deleted pod or an earlier restart
    Logs(logs::Args),
    /// Show a user's rights, and who granted each
    Access(access::Args),
    /// List the images that ran in a period
    Images(images::Args),
    /// Show what applying, deleting, draining or losing nodes would do
    Plan(plan::Args),
    /// Diagnose an object, and name the change behind its state
    Why(why::Args),
    /// Show all that a change caused, as a tree
    Effects(effects::Args),
    /// Repeat the controllers' recorded decisions, and compare them with the record
    Replay(replay::Args),
    /// Start a throw-away local cluster from a moment of a cluster or a backup
    Fork(fork::Args),
    /// Show how an object, a namespace or the cluster differs between two moments
    Diff(WithBackup<diff::Args>),
    /// Show who set each field of an object, and when
    Blame(blame::Args),
    /// Invert one change, one user's changes or a Helm operation, and keep all others
    Undo(undo::Args),
    /// Return objects or the cluster to a past state, or create a cluster from a backup
    Restore(restore::Args),
    /// Recover a lost cluster from a backup, exactly as it was at a moment
    Recover(recover::Args),
    /// Create, list, verify and expire backups in a directory or an object store
    Backup(backup::Args),
    /// Create or replace the key that unlocks the CA, the Secrets and the settings in backups
    RecoveryKey(recovery_key::Args),
    /// Show how Secrets are encrypted, enable that, and rotate the key
    Secrets(secrets::Args),
    /// Make the past versions of a Secret unreadable for good
    Shred(shred::Args),
    /// Show and change how much history the cluster keeps
    Retention(retention::Args),
    /// Show the size of history by resource, namespace and writer
    Usage(usage::Args),
    /// Create, list and release holds, which protect history from pruning
    Hold(hold::Args),
    /// Correct the cluster's time after its servers ran with wrong clocks
    Clock(client::commands::clock::Args),
    /// Print the revision and digest of the history, signed by a server
    Checkpoint(checkpoint::Args),
    /// Verify the digests of the whole history on every server, or a checkpoint
    Verify(verify::Args),
    /// Run a simulation test: the production code on a simulated network, disk and clock
    Simulate(simulate::Args),
    /// Build a small web server image, for a first deployment without a registry
    DemoImage(demo_image::Args),
    /// Print a shell completion script
    Completion(completion::Args),
    /// Print the version and commit of this program and of the server
    Version(version::Args),
}

/// The process's command line, completed from the file that `--config` names.
pub fn parse() -> Result<Cli> {
    let program = help::grouped(Cli::command());
    let arguments = config_file::expand(
        &program,
        global_flags::arrange(&program, std::env::args_os().collect()),
    )?;
    Ok(Cli::from_arg_matches(&program.get_matches_from(arguments))?)
}

pub fn run(cli: Cli) -> Result<ExitCode> {
    match cli.command {
        Command::Up(args) => up::run(*args),
        Command::Server(args) => server::run(*args),
        Command::Agent(args) => agent::run(*args),
        Command::Status(args) => block_on(status::run(args)),
        Command::Console(args) => block_on(console::run(args)),
        Command::Member(args) => block_on(member::run(args)),
        Command::Token(args) => block_on(token::run(args)),
        Command::TokenKey(args) => block_on(token_key::run(args)),
        Command::Kubeconfig(args) => block_on(kubeconfig::run(args)),
        Command::Certificate(args) => block_on(revocation::run(args)),
        Command::Apply(args) => block_on(apply::run(args)),
        Command::History(args) => args.run(Query::History),
        Command::Export(args) => export::run(*args),
        Command::Mirror(args) => mirror::run(*args),
        Command::Import(args) => import::run(*args),
        Command::Get(args) => block_on(get::run(args)),
        Command::Logs(args) => block_on(logs::run(args)),
        Command::Access(args) => block_on(access::run(args)),
        Command::Images(args) => block_on(images::run(args)),
        Command::Plan(args) => block_on(plan::run(args)),
        Command::Why(args) => block_on(why::run(args)),
        Command::Effects(args) => block_on(effects::run(args)),
        Command::Replay(args) => block_on(replay::run(args)),
        Command::Fork(args) => fork::run(args),
        Command::Diff(args) => args.run(Query::Diff),
        Command::Blame(args) => block_on(blame::run(args)),
        Command::Undo(args) => block_on(undo::run(args)),
        Command::Restore(args) => block_on(restore::run(args)),
        Command::Recover(args) => block_on(recover::run(args)),
        Command::Backup(args) => block_on(backup::run(args)),
        Command::RecoveryKey(args) => block_on(recovery_key::run(args)),
        Command::Secrets(args) => block_on(secrets::run(args)),
        Command::Shred(args) => block_on(shred::run(args)),
        Command::Clock(args) => block_on(client::commands::clock::run(args)),
        Command::Retention(args) => block_on(retention::run(args)),
        Command::Usage(args) => block_on(usage::run(args)),
        Command::Hold(args) => block_on(hold::run(args)),
        Command::Checkpoint(args) => block_on(checkpoint::run(args)),
        Command::Verify(args) => block_on(verify::run(args)),
        Command::Simulate(args) => simulate::run(args),
        Command::DemoImage(args) => demo_image::run(args),
        Command::Completion(args) => completion::run(args),
        Command::Version(args) => block_on(version::run(args)),
    }
}

/// Clients need one thread.
fn block_on<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("failed to start the async runtime")?
        .block_on(future)
}

/// Who works on a server's directory: the user of this process.
fn operator() -> String {
    let user = nix::unistd::User::from_uid(nix::unistd::geteuid());
    let user = user.ok().flatten().map(|user| user.name);
    user.unwrap_or_else(|| "unknown".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::builder::StyledStr;
    use clap::{Arg, Command};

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

    /// The commands and arguments at or below `command` that have no help text, hidden ones included.
    fn undocumented(command: &Command, parents: &str) -> Vec<String> {
        let is_blank =
            |help: Option<&StyledStr>| help.is_none_or(|help| help.to_string().trim().is_empty());
        let path = format!("{parents}{}", command.get_name());
        let mut missing = Vec::from_iter(is_blank(command.get_about()).then(|| path.clone()));
        let arguments = command
            .get_arguments()
            .filter(|arg| is_blank(arg.get_help()));
        missing.extend(arguments.map(|arg| format!("{path}: {}", arg.get_id())));
        for subcommand in command.get_subcommands() {
            missing.extend(undocumented(subcommand, &format!("{path} ")));
        }
        missing
    }

    #[test]
    fn every_command_and_argument_has_help() {
        assert_eq!(undocumented(&Cli::command(), ""), [""; 0]);

        let nested = Command::new("new").arg(Arg::new("flag").long("flag").hide(true));
        let incomplete =
            Cli::command().mut_subcommand("member", |member| member.subcommand(nested));
        assert_eq!(
            undocumented(&incomplete, ""),
            ["reckon member new", "reckon member new: flag"]
        );
    }

    #[test]
    fn every_command_is_in_one_group() {
        let program = Cli::command();
        let mut grouped =
            Vec::from_iter(help::GROUPS.iter().flat_map(|(_, names)| names.split(' ')));
        let mut all = Vec::from_iter(program.get_subcommands().map(Command::get_name));
        grouped.sort_unstable();
        all.sort_unstable();
        assert_eq!(grouped, all);
        program.debug_assert();
    }

    #[test]
    fn global_flags_go_before_or_after_the_command() {
        let program = Cli::command();
        for (given, expected) in [
            ("-n shop history pods", "history --namespace=shop pods"),
            (
                "--user a --as=b history --user c -owide",
                "history --kube-user=a --as=b --user c --wide",
            ),
            (
                "-nshop --context x status --server https://a",
                "status --context=x --kube-server https://a",
            ),
            (
                "--insecure-skip-tls-verify -v 4 get pods -o wide",
                "get --insecure-skip-tls-verify --v=4 pods --wide",
            ),
            (
                "kubeconfig --user a --server b",
                "kubeconfig --user a --server b",
            ),
            ("agent --server a", "agent --server a"),
            ("--version", "--version"),
        ] {
            let words = |line: &str| {
                Vec::from_iter(
                    format!("reckon {line}")
                        .split(' ')
                        .map(std::ffi::OsString::from),
                )
            };
            assert_eq!(
                global_flags::arrange(&program, words(given)),
                words(expected)
            );
        }
    }
}
