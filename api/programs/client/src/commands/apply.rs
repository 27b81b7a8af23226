//! `reckon apply`: applies a set of manifests as one event, or not at all.

mod wait;

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use protocol::{ApplyRequest, ApplyResult, Manifest, Received};
use release_gate::{Allowances, Limits};

use super::resource::escape;
use crate::connection::Connection;
use crate::output;
use crate::rest::RequestError;

/// The extensions of the files that are read from a directory, as with kubectl.
const EXTENSIONS: [&str; 3] = ["json", "yaml", "yml"];

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon apply -f manifests/ -R
  reckon apply -k overlays/prod --dry-run
  reckon apply -f release.yaml --wait 5m --undo-on-failure

The objects are merged as by 'kubectl apply --server-side', in any order. If one is refused, nothing is written and every error is listed.")]
pub struct Args {
    /// Has no effect, because every apply is atomic
    #[arg(long = "atomic", hide = true)]
    _atomic: bool,
    /// A YAML or JSON file, a directory of them, or - for standard input; may be repeated
    #[arg(
        short,
        long = "filename",
        value_name = "PATH",
        required_unless_present = "kustomize"
    )]
    filenames: Vec<PathBuf>,
    /// Build this kustomization directory with kubectl or kustomize, and apply the result
    #[arg(short, long, value_name = "DIRECTORY")]
    kustomize: Option<PathBuf>,
    /// Also read subdirectories
    #[arg(short = 'R', long)]
    recursive: bool,
    /// The namespace of objects that name none [default: the context's]
    #[arg(short, long)]
    namespace: Option<String>,
    /// Check everything and show the result, but write nothing
    #[arg(long)]
    dry_run: bool,
    /// Watch the changed objects and all that depends on them for at most this long. If one has failed or is overdue, or the release breaks a connection, say why, and exit with 1
    #[arg(long, value_name = "DURATION", value_parser = crate::input::duration::seconds, conflicts_with_all = ["dry_run", "output"])]
    wait: Option<u64>,
    /// How long all must stay well after the rollout, or this release must stay the cause of a failure [default: what the probes need, and at least 15s, or 60s with --undo-on-failure]
    #[arg(long, value_name = "DURATION", value_parser = crate::input::duration::seconds, requires = "wait")]
    quiet_period: Option<u64>,
    /// Undo this apply if it is the first candidate for such a failure, and say whether the service is back. It stops at a conflict, and deletes no data
    #[arg(long, requires = "wait")]
    undo_on_failure: bool,
    /// Exit with 0 although the release breaks a connection or a reference, if nothing has failed
    #[arg(long, requires = "wait")]
    accept_broken: bool,
    /// Do not wait for Jobs that are still running. A Job that has failed still counts
    #[arg(long, requires = "wait")]
    ignore_running_jobs: bool,
    /// Take over fields that other managers own
    #[arg(long)]
    force_conflicts: bool,
    /// The manager that owns the applied fields. The default lets you switch between this command and kubectl
    #[arg(long, value_name = "NAME", default_value = "kubectl")]
    field_manager: String,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let mut files = Vec::new();
    for path in &args.filenames {
        read(path, args.recursive, &mut files)?;
    }
    files.extend(args.kustomize.as_deref().map(kustomize).transpose()?);
    let client = args.connection.client()?;
    let namespace = args.namespace.as_ref().or(client.namespace.as_ref());
    let path = format!(
        "/reckon/v1/apply?fieldValidation=Strict&fieldManager={}&namespace={}&force={}{}",
        escape(&args.field_manager),
        escape(namespace.map_or("default", String::as_str)),
        args.force_conflicts,
        if args.dry_run { "&dryRun=All" } else { "" },
    );
    if args.wait.is_some() {
        client.require_supported_release().await?;
        super::health_watch::require_rights(&client, namespace.map_or("default", String::as_str))
            .await
            .context("nothing was applied")?;
    }
    let report: Received<ApplyResult> = match client.post(&path, &ApplyRequest { files }).await {
        Err(RequestError::Rejected { code, message, .. }) if code == 422 => bail!(message),
        answer => answer?,
    };
    for object in &report.objects {
        for warning in &object.warnings {
            let line = format!("Warning: {}: {warning}", object.source);
            output::eprint_line(&output::escape(&line));
        }
    }
    output::print(args.connection.output, &report, || describe(&report))?;
    match args.wait.zip(report.revision) {
        Some((wait_s, revision)) => {
            let limits = Limits {
                wait: Duration::from_secs(wait_s),
                quiet: args.quiet_period.map(Duration::from_secs),
                undoes: args.undo_on_failure,
            };
            let release = wait::Release::new(&client, namespace.map(String::as_str), revision);
            let allowances = Allowances {
                broken: args.accept_broken,
                running_jobs: args.ignore_running_jobs,
            };
            release.watch(&report, limits, allowances).await
        }
        None => Ok(ExitCode::SUCCESS),
    }
}

pub(super) fn kustomize(directory: &Path) -> Result<Manifest> {
    let run = |program, verb| {
        std::process::Command::new(program)
            .args([verb, "--"])
            .arg(directory)
            .output()
    };
    let built = run("kubectl", "kustomize")
        .or_else(|_| run("kustomize", "build"))
        .context("-k needs kubectl or kustomize in the PATH")?;
    let name = directory.display().to_string();
    if !built.status.success() {
        bail!(
            "failed to build {name}: {}",
            String::from_utf8_lossy(&built.stderr).trim()
        );
    }
    Ok(Manifest {
        name,
        text: String::from_utf8(built.stdout)?,
    })
}

pub(super) fn read(path: &Path, recursive: bool, files: &mut Vec<Manifest>) -> Result<()> {
    let failed = || format!("failed to read {}", path.display());
    if !path.is_dir() {
        let mut bytes = Vec::new();
        if path == Path::new("-") {
            std::io::stdin()
                .read_to_end(&mut bytes)
                .with_context(failed)?;
        } else {
            bytes = fs::read(path).with_context(failed)?;
        }
        let text = encoding::yaml::decode_text(&bytes).with_context(failed)?;
        files.push(Manifest {
            name: path.to_string_lossy().into_owned(),
            text: text.into_owned(),
        });
        return Ok(());
    }
    let entries = fs::read_dir(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let mut entries = entries.with_context(failed)?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for path in entries.iter().map(fs::DirEntry::path) {
        let is_wanted = if path.is_dir() {
            // A link to a directory could lead in a circle.
            recursive && !path.is_symlink()
        } else {
            path.extension()
                .is_some_and(|own| EXTENSIONS.iter().any(|known| own == *known))
        };
        if is_wanted {
            read(&path, recursive, files)?;
        }
    }
    Ok(())
}

fn describe(report: &ApplyResult) -> String {
    let mut lines = String::new();
    for object in &report.objects {
        let kind = format!("{}.{}", object.kind.to_lowercase(), object.group);
        let (name, result) = (&object.name, &object.result);
        lines += &output::escape(&format!("{}/{name} {result}", kind.trim_end_matches('.')));
        lines.push('\n');
    }
    match report.revision {
        Some(revision) => format!("{lines}Applied as one event, revision {revision}.\n"),
        None if report.dry_run => lines + "Dry run: nothing was written.\n",
        None => lines + "Nothing changed.\n",
    }
}
