//! `kubectl-reckon`: the commands of `reckon` that only talk to a server. On the PATH, kubectl runs it as `kubectl reckon`.

use std::process::ExitCode;

use anyhow::Result;
use clap::{Arg, CommandFactory, FromArgMatches, Parser};
use client::program::{Command, global_flags, help};
use client::{full_program, output};
use types::build::{self, Build};

const EXAMPLES: &str = "\
Examples:
  kubectl reckon history deployment/web -n shop    who changed it, when, and how
  kubectl reckon why deployment/web                what is wrong with it, and since which change
  kubectl reckon undo 1042 --dry-run               what inverting that change would do

Where help or output suggests 'reckon COMMAND', use 'kubectl reckon COMMAND'. Running servers or agents, and reading or writing backups, \
needs the full program, reckon.";

/// Investigate, repair and manage a Reckon cluster
#[derive(Parser)]
#[command(name = "kubectl-reckon", bin_name = "kubectl reckon", version, after_help = EXAMPLES)]
#[command(arg_required_else_help = true, propagate_version = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

fn main() -> ExitCode {
    let unknown = Build::WITHOUT_COMMIT;
    build::set(Build {
        commit: option_env!("RECKON_COMMIT").unwrap_or(unknown.commit),
        date: option_env!("RECKON_COMMIT_DATE").unwrap_or(unknown.date),
        is_modified: option_env!("RECKON_MODIFIED").is_some(),
        ..unknown
    });
    // It fails only if a provider is installed already.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    run().unwrap_or_else(|error| {
        output::eprint_line(&output::escape_lines(&format!("error: {error:#}")));
        ExitCode::FAILURE
    })
}

fn run() -> Result<ExitCode> {
    let arguments = Vec::from_iter(std::env::args_os());
    let program = help::arrange(Cli::command(), &arguments);
    let all = help::GROUPS.iter().flat_map(|(_, names)| names.split(' '));
    let missing = Vec::from_iter(all.filter(|name| program.find_subcommand(name).is_none()));
    let program = program.subcommands(missing.iter().copied().map(unavailable));
    let arguments = global_flags::arrange(&program, arguments);
    let matches = program.get_matches_from(arguments);
    match matches.subcommand_name() {
        Some(name) if missing.contains(&name) => Err(full_program::needed(name)),
        _ => Cli::from_arg_matches(&matches)?.command.run(Cli::command),
    }
}

/// A command of the full program. It accepts any arguments, so that the error is about the command.
fn unavailable(name: &'static str) -> clap::Command {
    let arguments = Arg::new("arguments").num_args(0..).hide(true);
    clap::Command::new(name)
        .about(full_program::needed(name).to_string())
        .hide(true)
        .disable_help_flag(true)
        .arg(arguments.allow_hyphen_values(true).trailing_var_arg(true))
}
