//! `reckon uninstall`: removes this machine's server and agent. It plans all steps first, so that `--dry-run` prints what a run does.
//!
//! A step that fails ends the run. The data and the program go last, so the same command can continue afterwards.

pub(super) mod data;
mod files;
mod tree;
mod warnings;

use std::ffi::OsString;
use std::io::{IsTerminal, Write, stderr, stdin};
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};

use anyhow::{Context, Result, bail};
use client::output::{self, eprint_line, escape};

use crate::installation::{Installation, Part, Role};

/// The agent writes it for a graceful shutdown.
const LOGIND_DROP_IN: &str = "/etc/systemd/logind.conf.d/zz-reckon.conf";
/// The agent shares these with kubelets and add-ons.
const SHARED_DIRECTORIES: [&str; 3] = ["/var/lib/kubelet", "/var/log/pods", "/var/log/containers"];

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  sudo reckon uninstall --dry-run
  sudo reckon uninstall                  asks whether to delete the data
  sudo reckon uninstall --delete-data

It stops and disables the units, removes the agent's containers, network devices, rules and mounts, and deletes the files that the \
tarball installed. Without a terminal and without --delete-data, the data stays. Drain the node and remove the server from its cluster \
first.")]
pub struct Args {
    /// Print the warnings and the steps, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Also delete the data directories, with keys and volumes, and the configuration, without asking
    #[arg(long, conflicts_with = "keep_data")]
    delete_data: bool,
    /// Keep the data directories and the configuration, without asking
    #[arg(long)]
    keep_data: bool,
    #[command(flatten)]
    installation: Installation,
    /// More flags for 'reckon agent --remove', for an agent whose flags are not in its configuration file
    #[arg(last = true, value_name = "AGENT_FLAGS")]
    agent_flags: Vec<OsString>,
}

enum Step<'a> {
    StopUnit(Role),
    RemoveContainers(&'a Part),
    DeleteData(&'a Part),
    Delete(PathBuf),
    ReloadUnits,
}

pub fn run(args: Args) -> Result<ExitCode> {
    if !args.dry_run && !nix::unistd::geteuid().is_root() {
        bail!("uninstalling needs root: run 'sudo reckon uninstall'");
    }
    let installation = &args.installation;
    let mut stays = Vec::new();
    let mut parts = Vec::new();
    for role in [Role::Agent, Role::Server] {
        let part = installation.part(role)?;
        if part.is_installed {
            parts.push(part);
        } else if installation.names_data_dir(role) {
            bail!(
                "{} is not the data directory of a Reckon {role}",
                part.data_dir.display()
            );
        } else if !tree::names(&part.data_dir).is_empty() {
            stays.push(format!(
                "{}, in which no Reckon {role} has started",
                part.data_dir.display()
            ));
        }
    }
    let tarball = files::of_tarball(installation)?;
    for part in &parts {
        let found = async { Ok(warnings::of(part, args.has_unit(part.role)).await) };
        for warning in super::block_on(found)? {
            eprint_line(&escape(&format!("Warning: {warning}.")));
        }
    }
    let mut data = Vec::from_iter(parts.iter().map(|part| part.data_dir.clone()));
    data.extend(files::configuration(installation));
    let deletes_data = args.deletes_data(&data)?;
    let steps = args.plan(&parts, deletes_data, tarball);
    for step in &steps {
        let label = if args.dry_run { "Would" } else { "Step:" };
        output::write(&format!("{label} {}\n", step.describe()))?;
        if !args.dry_run {
            stays.extend(step.run(&args, &parts)?);
        }
    }
    if deletes_data && !args.dry_run {
        // It fails if the operator has other files there.
        let _ = std::fs::remove_dir(installation.path("/etc/reckon"));
    }
    if !deletes_data {
        stays.extend(data.iter().map(|path| path.display().to_string()));
    }
    output::write(&args.summary(&steps, &parts, stays))?;
    Ok(ExitCode::SUCCESS)
}

impl Args {
    fn has_unit(&self, role: Role) -> bool {
        self.installation.has_systemd() && files::has_unit(&self.installation, role)
    }

    /// Asks before any step, so that the operator can still act on a warning.
    fn deletes_data(&self, data: &[PathBuf]) -> Result<bool> {
        let can_ask = stdin().is_terminal() && stderr().is_terminal();
        if self.delete_data || self.keep_data || self.dry_run || !can_ask || data.is_empty() {
            return Ok(self.delete_data);
        }
        eprint_line("Reckon's data and configuration on this machine:");
        for path in data {
            eprint_line(&format!("  {}", path.display()));
        }
        write!(
            stderr(),
            "Type 'delete' to delete them for good, or 'keep' to keep them. Anything else cancels: "
        )?;
        let mut answer = String::new();
        stdin()
            .read_line(&mut answer)
            .context("failed to read the answer")?;
        match answer.trim() {
            "delete" => Ok(true),
            "keep" => Ok(false),
            _ => bail!("cancelled; nothing was changed"),
        }
    }

    fn plan<'a>(
        &self,
        parts: &'a [Part],
        deletes_data: bool,
        tarball: Vec<PathBuf>,
    ) -> Vec<Step<'a>> {
        let units = [Role::Agent, Role::Server]
            .into_iter()
            .filter(|role| self.has_unit(*role));
        let mut steps = Vec::from_iter(units.map(Step::StopUnit));
        let agent = parts.iter().find(|part| part.role == Role::Agent);
        steps.extend(agent.map(Step::RemoveContainers));
        let drop_in = self.installation.path(LOGIND_DROP_IN);
        steps.extend(drop_in.exists().then_some(Step::Delete(drop_in)));
        if deletes_data {
            steps.extend(parts.iter().map(Step::DeleteData));
            steps.extend(
                files::configuration(&self.installation)
                    .into_iter()
                    .map(Step::Delete),
            );
        }
        let reloads = !tarball.is_empty() && self.installation.has_systemd();
        steps.extend(tarball.into_iter().map(Step::Delete));
        steps.extend(reloads.then_some(Step::ReloadUnits));
        steps
    }

    fn summary(&self, steps: &[Step], parts: &[Part], mut stays: Vec<String>) -> String {
        if parts.iter().any(|part| part.role == Role::Agent) {
            let shared = SHARED_DIRECTORIES
                .iter()
                .map(|it| self.installation.path(it));
            let shared = shared.filter(|path| !tree::names(path).is_empty());
            stays.extend(
                shared.map(|path| format!("{}, which other programs may use", path.display())),
            );
        }
        let mut text = String::from_iter(
            stays
                .iter()
                .map(|line| escape(&format!("Kept: {line}")) + "\n"),
        );
        if files::has_debian_package(&self.installation) {
            text += "Next: 'apt-get remove reckon' removes the package, and 'apt-get purge reckon' its configuration files too.\n";
        } else if steps.is_empty() {
            text += "Found nothing to remove. For another data directory, use --server-data-dir or --agent-data-dir.\n";
        }
        text
    }
}

impl Step<'_> {
    fn describe(&self) -> String {
        match self {
            Self::StopUnit(role) => format!("stop and disable {}", role.unit()),
            Self::RemoveContainers(_) => {
                "remove the agent's containers, network devices, rules and mounts".to_owned()
            }
            Self::DeleteData(part) => format!(
                "delete the {}'s data in {}",
                part.role,
                part.data_dir.display()
            ),
            Self::Delete(path) => format!("delete {}", path.display()),
            Self::ReloadUnits => "reload systemd's units".to_owned(),
        }
    }

    /// Returns a line for each thing that stays.
    fn run(&self, args: &Args, parts: &[Part]) -> Result<Vec<String>> {
        if !matches!(self, Self::StopUnit(_)) {
            check_stopped(parts)?;
        }
        match self {
            Self::StopUnit(role) => drop(systemctl(&["disable", "--now", &role.unit()])?),
            Self::ReloadUnits => drop(systemctl(&["daemon-reload"])?),
            Self::RemoveContainers(part) => remove_containers(args, part)?,
            Self::DeleteData(part) => return data::delete(part),
            Self::Delete(path) => {
                let mounts = tree::delete(path)?;
                return Ok(mounts
                    .iter()
                    .map(|it| format!("{} is a mount", it.display()))
                    .collect());
            }
        }
        Ok(Vec::new())
    }
}

fn check_stopped(parts: &[Part]) -> Result<()> {
    match parts
        .iter()
        .find_map(|part| Some((part.role, part.process()?)))
    {
        Some((role, process)) => bail!(
            "the {role} is still running as {process}, outside its systemd unit: stop it, and run this command again"
        ),
        None => Ok(()),
    }
}

/// Runs `reckon agent --remove` with the flags that the unit gives the agent.
fn remove_containers(args: &Args, part: &Part) -> Result<()> {
    let mut command = Command::new("/proc/self/exe");
    command
        .args(["agent", "--remove", "--data-dir"])
        .arg(&part.data_dir);
    let config = args.installation.config_file(Role::Agent);
    if config.exists() {
        command.arg("--config").arg(config);
    }
    if part.setting("log-level").is_none() {
        command.env("RECKON_LOG", "warn");
    }
    let status = command
        .args(&args.agent_flags)
        .stdin(Stdio::null())
        .status();
    if !status
        .context("failed to run 'reckon agent --remove'")?
        .success()
    {
        bail!(
            "'reckon agent --remove' failed, so no file was deleted. If the agent had flags outside its configuration file, give them after --"
        );
    }
    Ok(())
}

/// The standard output.
fn systemctl(arguments: &[&str]) -> Result<String> {
    let line = format!("systemctl {}", arguments.join(" "));
    let output = Command::new("systemctl")
        .args(arguments)
        .stdin(Stdio::null())
        .output();
    let output = output.with_context(|| format!("failed to run '{line}'"))?;
    if !output.status.success() {
        bail!(
            "'{line}' failed: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
