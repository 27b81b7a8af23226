//! `reckon mirror`: records another cluster, and serves the recording read-only.

use std::fs::{self, DirBuilder};
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use adoption::mirror::{AuditLog, Options, follow_audit_file, record};
use adoption::source::Source;
use anyhow::{Context, Result, bail, ensure};
use apiserver::registry::Registry;
use apiserver::request::limits::SOURCE_AUDIT_PATH;
use client::connection::Connection;
use client::input::duration;
use client::kubeconfig::ADMIN_FILE;
use client::output::{self, eprint_line, shell_quote, yaml};
use history::restore::new_cluster::{Stage, stage};
use serde_json::json;
use tokio::sync::oneshot;

use super::read_only::{NAME, Server};
use crate::address::{self, ranges};
use crate::pki::Pki;
use crate::{files, recovery_key, secret_keys};

/// Marks a mirror's directory, and holds the source's Service ranges for a start while the source is down.
const RANGES_FILE: &str = "mirror-service-cidr";
const WEBHOOK_FILE: &str = "audit-webhook.kubeconfig";
const RANGES_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon mirror --kubeconfig ~/.kube/config
  reckon mirror --audit-log /var/log/kubernetes/audit.log --history-retention 30d

It needs only the rights to get, list and watch, and never writes to the source. Point history, diff, blame, why, plan, export, fork, \
console and kubectl at the kubeconfig that it prints. Restore and undo print manifests. Run the same command again to resume.")]
pub struct Args {
    #[command(flatten)]
    connection: Connection,
    /// Record the cluster that this process is a pod of, as its service account
    #[arg(long, conflicts_with_all = ["kubeconfig", "context"])]
    in_cluster: bool,
    /// The directory for the recording
    #[arg(long, value_name = "DIR", default_value = "reckon-mirror")]
    data_dir: PathBuf,
    /// The address to serve the recording at
    #[arg(long, value_name = "ADDRESS:PORT", default_value = "127.0.0.1:6490")]
    listen: SocketAddr,
    /// Additional DNS names or IP addresses for the mirror's certificate. The first is the address of its audit webhook
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', value_parser = address::certificate_name)]
    tls_san: Vec<String>,
    /// Let in the source's users, with their tokens and rights. It needs the role system:auth-delegator there
    #[arg(long)]
    delegate_auth: bool,
    /// Follow this audit log of the source, for the authors of changes; may be repeated
    #[arg(long, value_name = "FILE")]
    audit_log: Vec<PathBuf>,
    /// Record the values of Secrets, encrypted. Otherwise only their metadata is read
    #[arg(long)]
    secret_values: bool,
    /// How much history to keep: a duration (90d), a number of revisions, or 'forever' [default: the policy of 'reckon retention']
    #[arg(long, value_name = "DURATION|REVISIONS", value_parser = history::retention::syntax::parse)]
    history_retention: Option<eventstore::Retain>,
    /// Continuously back up the recording to this URL: file:///DIR or s3://BUCKET/PREFIX
    #[arg(long, value_name = "URL")]
    archive: Option<String>,
    /// Delete archived history that is older than this, such as 1y [default: keep everything]
    #[arg(long, value_name = "DURATION", requires = "archive", value_parser = duration::seconds_with_unit)]
    archive_retention: Option<u64>,
    #[command(flatten)]
    logging: crate::logging::LogArgs,
}

pub fn run(args: Args) -> Result<ExitCode> {
    args.logging.start();
    super::fork::on_server_runtime(serve(args))
}

async fn serve(args: Args) -> Result<ExitCode> {
    let source = match args.in_cluster {
        true => Source::in_cluster()
            .context("--in-cluster works only in a pod that has a service account token")?,
        false => Source::new(args.connection.config()?)?,
    };
    let socket = server::listener::bind(args.listen).with_context(|| {
        format!(
            "failed to listen on {}; choose another --listen",
            args.listen
        )
    })?;
    let address = address::of_listener(socket.local_addr()?);
    ensure!(
        source.url() != format!("https://{address}"),
        "the kubeconfig is the mirror's own; name the source's with --kubeconfig"
    );
    let audit = AuditLog::default();
    for path in &args.audit_log {
        follow_audit_file(path, audit.clone())
            .with_context(|| format!("failed to read the audit log {}", path.display()))?;
    }
    let directory = &std::path::absolute(&args.data_dir)?;
    let mut flags = vec![
        format!("--service-cidr={}", prepare(directory, &source).await?),
        "--cluster-cidr=none".to_owned(),
    ];
    flags.extend(
        args.history_retention
            .map(|it| format!("--history-retention={it}")),
    );
    flags.extend(args.archive.as_ref().map(|url| format!("--archive={url}")));
    flags.extend(
        args.archive_retention
            .map(|age_s| format!("--archive-retention={age_s}s")),
    );
    let pki = &Pki::open(directory, None, SystemTime::now().into())?;
    secret_keys::create(&directory.join("pki"))?;
    if args.archive.is_some() && stage(directory) == Stage::NotRestored {
        recovery_key::create_first(&directory.join("pki"))?.inspect(|advice| eprint_line(advice));
    }
    let stop = client::signal::shutdown_signal()?;
    let server = Server {
        socket,
        directory,
        pki,
        names: args.tls_san.clone(),
        flags,
        delegate: args.delegate_auth.then(|| source.clone()),
        audit: audit.clone(),
    };
    let options = Options {
        source,
        directory: directory.clone(),
        records_secret_values: args.secret_values,
        audit,
    };
    server
        .run(async |registry| {
            // Only now is the directory locked, so that a second start cannot redirect the first one's clients.
            write_kubeconfigs(&args, directory, pki, address)?;
            let (ready, is_ready) = oneshot::channel();
            let mut recording = tokio::task::JoinSet::new();
            recording.spawn(record(registry.clone(), options, ready));
            let announcing = async {
                if is_ready.await.is_ok() {
                    announce(&args, &registry, directory, address)?;
                }
                bail!(recording.join_next().await.transpose()?.unwrap_or_default())
            };
            tokio::select! {
                failed = announcing => failed,
                () = stop => Ok(ExitCode::SUCCESS),
            }
        })
        .await
}

/// Creates or checks the directory, and returns the source's Service ranges.
async fn prepare(directory: &Path, source: &Source) -> Result<String> {
    let (path, shown) = (directory.join(RANGES_FILE), directory.display());
    let known = fs::read_to_string(&path).ok();
    if known.is_none() && stage(directory) != Stage::AwaitsFirstStart {
        let mut entries = fs::read_dir(directory).into_iter().flatten().flatten();
        ensure!(
            entries.all(|it| it.file_name() == "lost+found"),
            "{shown} is not empty and holds no mirror; use another --data-dir"
        );
        source.id().await.with_context(|| {
            format!(
                "failed to read the namespace kube-system from {}",
                source.url()
            )
        })?;
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)
            .with_context(|| format!("failed to create the directory {shown}"))?;
    }
    let current = tokio::time::timeout(RANGES_TIMEOUT, adoption::import::service_ranges(source))
        .await
        .ok()
        .flatten();
    let usable = current
        .iter()
        .chain(&known)
        .find_map(|it| ranges::service_cidr(it).ok());
    let ranges = usable.unwrap_or_else(|| server::Config::SERVICE_CIDR.to_owned());
    if known.as_ref() != Some(&ranges) {
        files::replace(&path, ranges.as_bytes(), 0o644, |_| Ok(()))?;
    }
    Ok(ranges)
}

fn write_kubeconfigs(args: &Args, directory: &Path, pki: &Pki, address: SocketAddr) -> Result<()> {
    let public = args
        .tls_san
        .first()
        .and_then(|host| address::with_port(host, address.port()).ok())
        .unwrap_or(address.to_string());
    for (file, url) in [
        (ADMIN_FILE, format!("https://{address}")),
        (WEBHOOK_FILE, format!("https://{public}{SOURCE_AUDIT_PATH}")),
    ] {
        let path = directory.join(file);
        let mut config = pki.admin_kubeconfig(&path, &[(NAME.to_owned(), url)])?;
        // So that a prompt tells the mirror from its source.
        config.current_context = Some(NAME.to_owned());
        files::replace(&path, yaml(&config)?.as_bytes(), 0o600, |_| Ok(()))?;
    }
    Ok(())
}

fn announce(args: &Args, registry: &Registry, directory: &Path, address: SocketAddr) -> Result<()> {
    let (view, path) = (registry.view(), directory.join(ADMIN_FILE));
    let status = apiserver::registry::mirror::status(&view).unwrap_or_default();
    for gap in status
        .gaps
        .into_iter()
        .filter(|gap| gap.to.is_none() && !gap.resources.is_empty())
    {
        eprint_line(&output::escape(&format!(
            "warning: failed to record {}: {}",
            Vec::from_iter(gap.resources).join(", "),
            gap.reason
        )));
    }
    let objects = view.objects().filter(|it| !it.key.hidden()).count();
    let answer = json!({"kubeconfig": path, "server": format!("https://{address}"), "source": status.source, "objects": objects});
    output::print(args.connection.output, &answer, || {
        let path = shell_quote(&path.to_string_lossy());
        format!(
            "ready: recording {objects} objects of {}; in another terminal:\n  export KUBECONFIG={path}\n  reckon console\n  reckon history -A\n",
            status.source
        )
    })
}
