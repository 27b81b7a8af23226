//! `reckon doctor`: checks a host before the installation and a cluster after it, and gives the remedy for each finding.
//!
//! It changes nothing, and contacts only the servers that the flags, the configuration or the kubeconfig name, and their members.

mod bundle;
mod cluster;
mod expiry;
mod host;
mod limits;
mod program;
mod report;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use client::connection::Connection;
use client::output::{self, eprint_line, escape};

use crate::installation::{Installation, Part, Role};
use bundle::{Bundle, Sources};
use cluster::Survey;
use report::{Check, Report, Row};

/// As for the problems that `reckon plan` finds. 1 is an error of the command itself.
const HAS_FINDINGS: u8 = 4;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  sudo reckon doctor --role server                       before the first server's installation
  sudo reckon doctor --role agent --join https://10.0.0.1:6443
  sudo reckon doctor                                     afterwards: this host and the cluster
  reckon doctor --skip recovery -o json
  sudo reckon doctor --bundle support.tar.gz

Without --role and --join, it checks the kubeconfig's cluster and what is installed on this host. If there is neither, it checks the \
host for both roles. The exit code is 4 if there is a finding. Notes, and checks that could not run, leave it at 0.")]
pub struct Args {
    /// Check this host for these roles, and the cluster only if --kubeconfig or --context is given
    #[arg(long, value_name = "ROLE,…", value_delimiter = ',')]
    role: Vec<Role>,
    /// Check that this host reaches these servers, and compare its clock with theirs [default: those in the configuration files]
    #[arg(long, value_name = "URL,…", value_delimiter = ',', value_parser = crate::address::server_url)]
    join: Vec<String>,
    /// The address on which the server will listen [default: listen in /etc/reckon/server.toml, or 0.0.0.0:6443]
    #[arg(long, value_name = "ADDRESS:PORT")]
    listen: Option<SocketAddr>,
    #[command(flatten)]
    installation: Installation,
    #[command(flatten)]
    limits: limits::Limits,
    /// Leave these checks out
    #[arg(long, value_name = "CHECK,…", value_delimiter = ',')]
    skip: Vec<Check>,
    /// Also write a support archive (.tar.gz) without Secret values, keys or tokens
    #[arg(long, value_name = "FILE")]
    bundle: Option<PathBuf>,
    /// With --bundle: add the messages of Events, which may quote Secret values that cannot be recognized
    #[arg(long, requires = "bundle")]
    event_messages: bool,
    /// With --bundle: add the end of this log file; may be repeated
    #[arg(long, value_name = "FILE", requires = "bundle")]
    log: Vec<PathBuf>,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    for log in &args.log {
        std::fs::File::open(log).with_context(|| format!("failed to read {}", log.display()))?;
    }
    let bundle = args.bundle.as_deref().map(Bundle::create).transpose()?;
    let checks_cluster = args.checks_cluster();
    let (parts, mut host_rows) = args.parts(checks_cluster);
    if !parts.is_empty() {
        let host = host::Host {
            installation: &args.installation,
            parts: &parts,
            join: &args.join,
            listen: args.listen,
            limits: &args.limits,
            skip: &args.skip,
        };
        host_rows.extend(host.check().await);
    }
    let (mut survey, mut cluster_rows) = (None, Vec::new());
    if checks_cluster {
        let taken = Survey::take(&args.connection).await;
        cluster_rows = cluster::check(&taken, &args.connection, &args.limits);
        survey = taken.ok();
    }
    let report = Report::new(host_rows, cluster_rows, &args.skip);
    output::print(args.connection.output, &report, || report.text())?;
    if let Some((bundle, path)) = bundle.zip(args.bundle.as_ref()) {
        let sources = Sources {
            report: &report,
            survey: survey.as_ref(),
            installation: &args.installation,
            parts: &parts,
            logs: &args.logs(),
            event_messages: args.event_messages,
        };
        for line in bundle.write(sources).await? {
            eprint_line(&escape(&format!("The bundle lacks {line}")));
        }
        eprint_line(&format!(
            "Wrote {}. Read it before you share it.",
            path.display()
        ));
    }
    Ok(match report.findings {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::from(HAS_FINDINGS),
    })
}

impl Args {
    fn asks_for_host(&self) -> bool {
        !self.role.is_empty() || !self.join.is_empty()
    }

    fn checks_cluster(&self) -> bool {
        let connection = &self.connection;
        let is_named = connection.kubeconfig.is_some()
            || connection.context.is_some()
            || connection.overrides.names_server();
        let has_default = std::env::var_os("KUBECONFIG").is_some_and(|list| !list.is_empty())
            || connection.paths().iter().any(|path| path.exists());
        is_named || (has_default && !self.asks_for_host())
    }

    /// The parts of this host to check, and a row for each that cannot be read.
    fn parts(&self, checks_cluster: bool) -> (Vec<Part>, Vec<Row>) {
        let (mut parts, mut rows) = (Vec::new(), Vec::new());
        let is_wanted = |role: &Role| self.role.is_empty() || self.role.contains(role);
        let wants_host = self.asks_for_host() || !checks_cluster;
        for role in Role::ALL.into_iter().filter(is_wanted) {
            match self.installation.part(role) {
                Ok(part) => parts.push(part),
                // An ordinary user may check the cluster from a server.
                Err(error) if error.is::<std::io::Error>() && !wants_host => {
                    rows.push(Check::Configuration.skipped(format!("{error:#}")));
                }
                Err(error) => {
                    let remedy = "correct that file, or run this command as root";
                    rows.push(Check::Configuration.finding(format!("{error:#}"), remedy));
                }
            }
        }
        if self.role.is_empty() && (!wants_host || parts.iter().any(|part| part.is_installed)) {
            parts.retain(|part| part.is_installed);
        }
        (parts, rows)
    }

    /// Those of `--log`, and those of a `reckon up` beside its kubeconfig.
    fn logs(&self) -> Vec<PathBuf> {
        let kubeconfigs = self.connection.paths().into_iter();
        let locks = kubeconfigs.map(|path| path.with_file_name("up.lock"));
        let locks = locks.filter_map(|lock| std::path::absolute(lock).ok());
        let directories = locks.filter(|lock| lock.exists() && self.checks_cluster());
        let entries = directories.filter_map(|lock| std::fs::read_dir(lock.parent()?).ok());
        let mut logs = Vec::from_iter(entries.flatten().flatten().map(|entry| entry.path()));
        logs.retain(|path| path.extension().is_some_and(|it| it == "log"));
        logs.sort();
        [self.log.clone(), logs].concat()
    }
}
