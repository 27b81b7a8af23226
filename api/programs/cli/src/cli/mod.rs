//! The command line: the list of commands, and the flags and setup that they share. One file per command.
//!
//! The commands that `kubectl-reckon` has too are in `client::program`; their files here have the forms that need the full program.
//! Commands print their result to standard output, and progress and warnings to standard error.

mod agent;
mod backup;
mod certificate;
mod config_file;
mod data_directory;
mod demo_image;
mod doctor;
mod export;
mod fork;
mod import;
mod join;
mod mirror;
mod network_daemon;
mod offline;
mod parent;
mod passphrase;
mod progress;
mod read_only;
mod recover;
mod recovery_key;
#[cfg(test)]
mod reference;
mod replay;
mod restore;
mod secrets;
mod server;
mod simulate;
mod uninstall;
mod up;
mod verify;

use std::process::ExitCode;

use anyhow::Result;
use clap::FromArgMatches;
use clap::{CommandFactory, Parser, Subcommand};
use client::commands::backup_flags::REVISION_GAP;
use client::commands::export::MIGRATION_GAP;
use client::commands::secrets::Command as Secrets;
use client::program::{Command as Shared, block_on, global_flags, help};
use fork::query::{self, Query};

const EXAMPLES: &str = "\
Examples:
  sudo reckon up                        three servers and an agent on this machine, in ./reckon-data
  reckon mirror --kubeconfig FILE       record the history of a Kubernetes cluster that you run
  reckon why -A                         what is failing in the cluster, and which change did that
  reckon undo 1042                      take back the change with that revision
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
    /// Check a host before the installation, or a cluster after it
    Doctor(Box<doctor::Args>),
    /// Remove Reckon's server and agent from this machine
    Uninstall(uninstall::Args),
    /// Record a Kubernetes cluster, and serve its history read-only
    Mirror(Box<mirror::Args>),
    /// Take over the control plane of a kubeadm-style cluster
    Import(Box<import::Args>),
    /// Start a throw-away local cluster from a moment of a cluster or a backup
    Fork(fork::Args),
    /// Recover a lost cluster from a backup, exactly as it was at a moment
    Recover(recover::Args),
    /// Create, list, verify and expire backups in a directory or an object store
    Backup(backup::Args),
    /// Create or replace the key that unlocks the CA, the Secrets and the settings in backups
    RecoveryKey(recovery_key::Args),
    /// Run a simulation test: the production code on a simulated network, disk and clock
    Simulate(simulate::Args),
    /// Build a small web server image, for a first deployment without a registry
    DemoImage(demo_image::Args),
    /// Serve DNS for an agent's pods
    #[command(hide = true)]
    NetworkDaemon(network_daemon::Args),
    #[command(flatten)]
    Shared(Box<Shared>),
}

/// The process's command line, completed from the file that `--config` names.
pub fn parse() -> Result<Cli> {
    let arguments = Vec::from_iter(std::env::args_os());
    let program = help::arrange(Cli::command(), &arguments);
    let arguments = config_file::expand(&program, global_flags::arrange(&program, arguments))?;
    Ok(Cli::from_arg_matches(&program.get_matches_from(arguments))?)
}

pub fn run(cli: Cli) -> Result<ExitCode> {
    match cli.command {
        Command::Up(args) => up::run(*args),
        Command::Server(args) => server::run(*args),
        Command::Agent(args) => agent::run(*args),
        Command::Doctor(args) => block_on(doctor::run(*args)),
        Command::Uninstall(args) => uninstall::run(args),
        Command::Mirror(args) => mirror::run(*args),
        Command::Import(args) => import::run(*args),
        Command::Fork(args) => fork::run(args),
        Command::Recover(args) => block_on(recover::run(args)),
        Command::Backup(args) => block_on(backup::run(args)),
        Command::RecoveryKey(args) => block_on(recovery_key::run(args)),
        Command::Simulate(args) => simulate::run(args),
        Command::DemoImage(args) => demo_image::run(args),
        Command::NetworkDaemon(args) => network_daemon::run(args),
        Command::Shared(command) => run_shared(*command),
    }
}

/// Runs the forms that need a backup, etcd or a server's files, and leaves the others to the client.
fn run_shared(command: Shared) -> Result<ExitCode> {
    match command {
        Shared::History(args) if let Some(url) = args.source.backup.clone() => {
            query::run(&url, &args.source, Query::History(args.command))
        }
        Shared::Diff(args) if let Some(url) = args.source.backup.clone() => {
            query::run(&url, &args.source, Query::Diff(args.command))
        }
        Shared::Export(args) if let Some(url) = args.history.source.backup.clone() => query::run(
            &url,
            &args.history.source,
            Query::Export(args.history.command),
        ),
        Shared::Export(ref args) if let Some(url) = &args.to_etcd => {
            block_on(export::run(url, args))
        }
        Shared::Replay(ref args) if let Some(url) = &args.backup => {
            block_on(replay::run(url, args))
        }
        Shared::Restore(ref args) if let Some(url) = &args.backup.from => {
            block_on(restore::run(url, args))
        }
        Shared::Verify(ref args) if let Some(url) = &args.checkpoint.from => {
            block_on(verify::run(url, args))
        }
        Shared::Secrets(ref args) if let Secrets::NewKey { file } = &args.command => {
            secrets::new_key(file)
        }
        other => other.run(Cli::command),
    }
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
            let right = if is_example {
                line.chars().count() <= WIDTH
            } else {
                next.is_empty() || next.starts_with(' ') || line.is_empty()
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

    /// What `reckon PATH FLAG` prints, for each command without subcommands, and for the program.
    fn helps(flag: &str) -> Vec<(String, String)> {
        let program = help::arrange(Cli::command(), &[flag.into()]).term_width(WIDTH);
        let mut paths = vec![String::new()];
        for command in program.get_subcommands().filter(|it| !it.is_hide_set()) {
            let name = command.get_name();
            let inner = command.get_subcommands();
            paths.extend(inner.map(|it| format!("{name} {}", it.get_name())));
            paths.extend((!command.has_subcommands()).then(|| name.to_owned()));
        }
        let printed = |path: String| {
            let line = format!("reckon {path} {flag}");
            let answer = program
                .clone()
                .try_get_matches_from(line.split_whitespace());
            (path, answer.unwrap_err().to_string())
        };
        Vec::from_iter(paths.into_iter().map(printed))
    }

    #[test]
    fn the_short_help_fits_a_screen_and_has_an_example() {
        let mut helps = helps("-h");
        helps.retain(|(_, text)| text.lines().count() > 36 || !text.contains("Examples:\n  "));
        assert_eq!(helps, []);
    }

    #[test]
    fn the_programs_short_help_shows_its_uses_and_omits_simulate() {
        let (_, short) = helps("-h").remove(0);
        for example in [
            "reckon up ",
            "reckon mirror ",
            "reckon why -A ",
            "reckon undo ",
        ] {
            assert!(short.contains(example), "{short}");
        }
        assert!(!short.contains("simulate"), "{short}");

        let (_, full) = helps("--help").remove(0);
        assert!(full.contains("\n  simulate "), "{full}");
    }

    #[test]
    fn the_full_help_has_no_long_list_of_flags() {
        for (path, text) in helps("--help") {
            let mut count = 0;
            for line in text.lines() {
                let is_flag = line.starts_with("      --") || line.starts_with("  -");
                let is_heading = line.ends_with(':') && !line.starts_with(' ');
                count = if is_heading {
                    0
                } else {
                    count + usize::from(is_flag)
                };
                assert!(count <= 20, "{path}: give {line:?} a heading");
            }
        }
    }

    #[test]
    fn every_command_is_in_one_group() {
        let program = Cli::command();
        let mut grouped =
            Vec::from_iter(help::GROUPS.iter().flat_map(|(_, names)| names.split(' ')));
        let mut all = Vec::from_iter(
            program
                .get_subcommands()
                .filter(|it| !it.is_hide_set())
                .map(Command::get_name),
        );
        grouped.sort_unstable();
        all.sort_unstable();
        assert_eq!(grouped, all);
        program.debug_assert();
    }

    #[test]
    fn backup_create_alone_takes_to_in_place_of_its_flag() {
        let error = |line: &str| {
            let words = ["reckon"].into_iter().chain(line.split(' '));
            let parsed = Cli::command().try_get_matches_from(words);
            parsed.err().map(|error| error.kind())
        };
        assert_eq!(error("backup create --to file:///b"), None);

        for line in [
            "backup list --from file:///b",
            "recover --from file:///b",
            "restore -n shop --from file:///b",
            "diff --since 1 --to 2",
            "replay --from 1",
            "undo 7 --skip-conflicts",
            "undo 7 --exclude secrets",
        ] {
            let unknown = clap::error::ErrorKind::UnknownArgument;
            assert_eq!(error(line), Some(unknown), "{line}");
        }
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
            ("undo 7 --wait 5m", "undo 7 --wait=5m"),
            ("undo --wait 1h30m 7", "undo --wait=1h30m 7"),
            ("undo --wait 7", "undo --wait 7"),
            ("undo -n shop --wait 7 8", "undo -n shop --wait 7 8"),
            ("undo --yes 7 --wait 300", "undo --yes 7 --wait=300"),
            ("undo 7 --wait --yes", "undo 7 --wait --yes"),
            ("restore --wait cm/a --at 1", "restore --wait cm/a --at 1"),
            ("restore -A --wait 90s", "restore -A --wait=90s"),
            ("apply -f a --wait 300", "apply -f a --wait 300"),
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
