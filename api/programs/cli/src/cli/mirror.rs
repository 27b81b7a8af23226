//! `reckon mirror`: records another cluster, and serves the recording read-only.

mod kubeconfigs;

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use adoption::mirror::{Authors, Options, Selection, record};
use adoption::source::Source;
use anyhow::{Context, Result, bail, ensure};
use apiserver::registry::Registry;
use client::commands::mirror_note;
use client::connection::Connection;
use client::kubeconfig::ADMIN_FILE;
use client::output::{self, eprint_line, shell_quote};
use recovery::new_cluster::{Stage, stage};
use serde_json::json;
use tokio::sync::oneshot;

use super::read_only::{MirrorSettings, Server};
use super::server::given::{self, Given};
use crate::address;
use crate::installation::Role;
use crate::pki::Pki;
use crate::{files, recovery_key, secret_keys};

/// Marks a mirror's directory, and holds the source's Service ranges for a start while the source is down.
const RANGES_FILE: &str = "mirror-service-cidr";

const RANGES_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon mirror --kubeconfig ~/.kube/config
  reckon mirror -n shop -n billing --exclude secrets,events
  reckon mirror --audit-log /var/log/kubernetes/audit.log --history-retention 30d

It records what the user may list and watch, and never writes to the source. Point history, diff, blame, why, plan, export, fork, \
console and kubectl at the kubeconfig that it prints. Restore and undo print manifests, or take --apply-to. Run the same command again to resume.")]
#[command(args = settings::table::all().filter(|it| is_of_console(it.flag)).map(given::argument))]
pub struct Args {
    #[command(flatten)]
    given: Given,
    #[command(flatten)]
    connection: Connection,
    /// Record the cluster that this process is a pod of, as its service account
    #[arg(long, conflicts_with_all = ["kubeconfig", "context"])]
    in_cluster: bool,
    /// Record only these namespaces, besides cluster-scoped objects [default: all, or the context's if the user may not read all]
    #[arg(short, long, value_name = "NAME,…", value_delimiter = ',', value_parser = namespace)]
    namespace: Vec<String>,
    /// Do not record these: a kind, *.GROUP, or namespace/NAME with its contents
    #[arg(long, value_name = "KIND,…", value_delimiter = ',')]
    exclude: Vec<String>,
    /// The directory for the recording
    #[arg(long, value_name = "DIR", default_value = "reckon-mirror")]
    data_dir: PathBuf,
    /// The address to serve the recording at
    #[arg(long, value_name = "ADDRESS:PORT", default_value = "127.0.0.1:6490")]
    listen: SocketAddr,
    /// Additional DNS names or IP addresses for the mirror's certificate. The first is the address of its audit webhook
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', value_parser = settings::parse::certificate_name)]
    tls_san: Vec<String>,
    /// Let in the source's users, with their tokens and rights. It needs the role system:auth-delegator there
    #[arg(long)]
    delegate_auth: bool,
    /// An AuthenticationConfiguration with the OIDC issuers of users. Their rights are those of the same names in the source
    #[arg(
        id = "authentication-config",
        long,
        value_name = "FILE",
        requires = "delegate_auth"
    )]
    authentication_config: Option<PathBuf>,
    /// A certificate of your own and its key, for the clients that ask for one of its DNS names; may be repeated
    #[arg(long, value_name = "CERT,KEY", value_parser = file_pair)]
    tls_sni_cert_key: Vec<(PathBuf, PathBuf)>,
    /// Take the authors of changes from calls of the admission webhook that have no credentials. They count as inferred
    #[arg(long)]
    admission_webhook: bool,
    /// Follow this audit log of the source, or an export of EKS, GKE or AKS, for the authors of changes; - is standard input; may be repeated
    #[arg(long, value_name = "FILE")]
    audit_log: Vec<PathBuf>,
    /// Record the values of Secrets, encrypted. Otherwise only their metadata is read
    #[arg(long)]
    secret_values: bool,
    /// How much history to keep: a duration (90d, 6mo), a number of revisions (1000revisions), or 'forever' [default: the policy of 'reckon retention']
    #[arg(long, value_name = "DURATION|REVISIONS", value_parser = protocol::retention_syntax::parse)]
    history_retention: Option<eventstore::Retain>,
    /// Continuously back up the recording to this URL: file:///DIR or s3://BUCKET/PREFIX
    #[arg(long, value_name = "URL")]
    archive: Option<String>,
    /// Delete archived history that is older than this, such as 1y [default: keep everything]
    #[arg(long, value_name = "DURATION", requires = "archive", value_parser = encoding::duration::retention_s)]
    archive_retention: Option<u64>,
    #[command(flatten)]
    logging: crate::logging::LogArgs,
}

fn namespace(text: &str) -> Result<String, &'static str> {
    let is_valid = !text.is_empty()
        && text
            .bytes()
            .all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    is_valid
        .then(|| text.to_owned())
        .ok_or("expected the name of a namespace")
}

fn file_pair(text: &str) -> Result<(PathBuf, PathBuf), &'static str> {
    text.split_once(',')
        .map(|(certificate, key)| (certificate.into(), key.into()))
        .ok_or("expected two files, such as tls.crt,tls.key")
}

fn is_of_console(flag: &str) -> bool {
    flag.starts_with("console-oidc-")
}

impl Args {
    fn source(&self) -> Result<Source> {
        if self.in_cluster {
            return Source::in_cluster()
                .context("--in-cluster works only in a pod that has a service account token");
        }
        let mut config = self.connection.config()?;
        if let Some(plugin) = &mut config.auth_info.exec
            && self.audit_log.iter().any(|it| it == "-")
        {
            // It would read the audit records.
            plugin.interactive_mode = serde_json::from_value(json!("Never"))?;
        }
        Ok(Source::new(config)?)
    }

    fn server_flags(&self, service_ranges: String) -> Vec<String> {
        let flags = [
            ("--service-cidr", Some(service_ranges)),
            (
                "--history-retention",
                self.history_retention.map(|it| it.to_string()),
            ),
            ("--archive", self.archive.clone()),
            (
                "--archive-retention",
                self.archive_retention.map(|age_s| format!("{age_s}s")),
            ),
            (
                "--authentication-config",
                self.authentication_config
                    .as_ref()
                    .map(|it| it.display().to_string()),
            ),
        ];
        let given = flags
            .into_iter()
            .filter_map(|(flag, value)| Some(format!("{flag}={}", value?)));
        given
            .chain(
                self.given
                    .flags
                    .only(|it| is_of_console(it.name))
                    .arguments(),
            )
            .chain(["--cluster-cidr=none", "--no-load-balancer"].map(String::from))
            .collect()
    }
}

pub fn run(args: Args) -> Result<ExitCode> {
    args.logging.quiet().start();
    super::fork::on_server_runtime(serve(args))
}

async fn serve(args: Args) -> Result<ExitCode> {
    let source = args.source()?;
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
    for path in args.audit_log.iter().filter(|it| *it != "-") {
        let metadata = path
            .metadata()
            .with_context(|| format!("failed to read the audit log {}", path.display()))?;
        ensure!(
            metadata.is_file(),
            "the audit log {} is not a file; for a pipe, use --audit-log -",
            path.display()
        );
    }
    let (directory, authors) = (&std::path::absolute(&args.data_dir)?, Authors::default());
    let selection = Selection {
        namespaces: args.namespace.iter().cloned().collect(),
        excluded: args.exclude.clone(),
        records_secret_values: args.secret_values,
    };
    let flags = args.server_flags(prepare(directory, &source, &selection).await?);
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
        mirror: Some(MirrorSettings {
            delegate: args.delegate_auth.then(|| source.clone()),
            authors: authors.clone(),
            takes_admissions: args.admission_webhook,
            certificates: args.tls_sni_cert_key.clone(),
        }),
    };
    let options = Options {
        source,
        directory: directory.clone(),
        selection,
        authors,
        audit_logs: args.audit_log.clone(),
    };
    server
        .run(async |registry| {
            // Only now is the directory locked, so that a second start cannot redirect the first one's clients.
            let write = || kubeconfigs::write(&args, &registry, directory, address);
            write()?;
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
                failed = kubeconfigs::after_revocations(&registry, write) => Err(failed),
                () = stop => Ok(ExitCode::SUCCESS),
            }
        })
        .await
}

/// Creates or checks the directory, and returns the source's Service ranges.
async fn prepare(directory: &Path, source: &Source, selection: &Selection) -> Result<String> {
    let (path, shown) = (directory.join(RANGES_FILE), directory.display());
    let known = fs::read_to_string(&path).ok();
    if known.is_none() && stage(directory) != Stage::AwaitsFirstStart {
        let mut entries = fs::read_dir(directory).into_iter().flatten().flatten();
        ensure!(
            entries
                .all(|it| it.file_name() == "lost+found" || private_files::is_marker(&it.path())),
            "{shown} is not empty and holds no mirror; use another --data-dir"
        );
        selection
            .check(source)
            .await
            .with_context(|| format!("failed to mirror {}", source.url()))?;
    }
    super::data_directory::prepare(directory, Role::Server)?;
    private_files::ignore(directory, ["mirror-*"]);
    let current = tokio::time::timeout(RANGES_TIMEOUT, adoption::import::service_ranges(source))
        .await
        .ok()
        .flatten();
    let usable = current
        .iter()
        .chain(&known)
        .find_map(|it| settings::ranges::service_cidr(it).ok());
    let ranges = usable.unwrap_or_else(|| settings::ranges::SERVICES.to_owned());
    if known.as_ref() != Some(&ranges) {
        files::replace(&path, ranges.as_bytes(), 0o644, |_| Ok(()))?;
    }
    Ok(ranges)
}

fn announce(args: &Args, registry: &Registry, directory: &Path, address: SocketAddr) -> Result<()> {
    let (view, path) = (registry.view(), directory.join(ADMIN_FILE));
    let status = apiserver::registry::mirror::status(&view, Default::default()).unwrap_or_default();
    mirror_note::recording(&status)
        .iter()
        .skip(1)
        .for_each(|it| eprint_line(&output::escape(it)));
    for gap in status
        .gaps
        .into_iter()
        .filter(|gap| gap.to.is_none() && !gap.resources.is_empty())
    {
        eprint_line(&output::escape(&format!(
            "warning: failed to record {}: {}",
            mirror_note::list(&gap.resources),
            gap.reason
        )));
    }
    let objects = view.objects().filter(|it| !it.key.hidden()).count();
    let answer = json!({"kubeconfig": path, "server": format!("https://{address}"), "source": status.source, "objects": objects});
    output::print(args.connection.output, &answer, || {
        let path = shell_quote(&path.to_string_lossy());
        format!(
            "ready: recording {objects} objects of {}; in another terminal:\n  export KUBECONFIG={path}\n  reckon why -A\n  reckon console\n",
            status.source
        )
    })
}
