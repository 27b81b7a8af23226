//! `reckon completion`: prints a shell completion script.

use std::process::ExitCode;

use anyhow::Result;
use clap::{Command, ValueEnum};
use clap_complete::Shell;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  source <(reckon completion bash)
  reckon completion zsh > \"${fpath[1]}/_reckon\"
  reckon completion fish > ~/.config/fish/completions/reckon.fish")]
pub struct Args {
    /// The shell to generate the script for
    shell: Supported,
}

#[derive(Clone, Copy, ValueEnum)]
enum Supported {
    Bash,
    Zsh,
    Fish,
}

pub fn run(args: Args, mut program: Command) -> Result<ExitCode> {
    let shell = match args.shell {
        Supported::Bash => Shell::Bash,
        Supported::Zsh => Shell::Zsh,
        Supported::Fish => Shell::Fish,
    };
    let mut script = Vec::new();
    let name = program.get_name().to_owned();
    // clap's script for Bash completes no flags if the program's name has a hyphen, so only its registration gets the real name.
    let alias = match shell {
        Shell::Bash => name.replace('-', "_"),
        _ => name.clone(),
    };
    clap_complete::generate(shell, &mut program, &alias, &mut script);
    let script = String::from_utf8_lossy(&script);
    crate::output::write(&script.replace(&format!(" {alias}\n"), &format!(" {name}\n")))?;
    Ok(ExitCode::SUCCESS)
}
