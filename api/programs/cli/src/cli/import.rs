//! `reckon import`: checks a kubeadm-style cluster, and creates the data directory and the settings of the servers that take it over.

mod rehearsal;

use std::fs;

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use adoption::import::{Settings, Survey, check_writers};
use adoption::source::{Snapshot, Source};
use anyhow::{Context, Error, Result, ensure};
use apiserver::secrets::Keyring;
use archive::recovery_key::{Bundle, ServerSettings};
use client::connection::{Connection, DATA_DIR};
use client::exit_code::INTERRUPTED;
use client::output::{self, escape};
use recovery::new_cluster::import::{self, Import};
use security::authority::SERVED_NAMES;
use serde_json::json;
use tokio::time::{Instant, sleep_until};

use super::progress::Progress;
use super::recover::servers::{self, Server};
use super::{MIGRATION_GAP, operator};
use crate::address;
use crate::installation::Role;
use crate::pki::{self, saved};
use crate::secret_keys::{self, KeyArgs};
use crate::{files, recovery_key};

/// A running controller renews its Lease within this time.
const WRITERS_WAIT: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon import --kubeconfig /etc/kubernetes/admin.conf --check
  reckon import --members cp-1=10.0.0.1:6443,cp-2=10.0.0.2:6443,cp-3=10.0.0.3:6443

Run it on a control plane machine, after you have stopped kube-controller-manager and kube-scheduler everywhere. Objects keep their uids, \
status and addresses, and the CA and tokens stay valid. Then stop kube-apiserver, and run the commands that it prints. The source is only \
read, so to go back at once, stop Reckon and start Kubernetes again. The exit code is 1 if something would not carry over.")]
pub struct Args {
    #[command(flatten)]
    connection: Connection,
    /// List what would not carry over, and change nothing
    #[arg(long)]
    check: bool,
    /// Import in spite of the refusal that has this name; may be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    accept: Vec<String>,
    /// The source's directory with ca.crt, ca.key and apiserver.crt
    #[arg(long, value_name = "DIR", default_value = "/etc/kubernetes/pki")]
    pki: PathBuf,
    /// The data directory to create for the first server
    #[arg(long, value_name = "DIR", default_value = DATA_DIR)]
    data_dir: PathBuf,
    /// The new servers, at the addresses of the kube-apiservers that they replace [default: this machine, at the source's port]
    #[arg(long, value_name = "NAME=HOST:PORT,…", value_delimiter = ',', value_parser = super::server::member)]
    members: Vec<(String, String)>,
    /// The range for the pod CIDRs of new nodes, or 'none' [default: the source's]
    #[arg(long, value_name = "CIDR[,CIDR]", value_parser = settings::ranges::cluster_cidr)]
    cluster_cidr: Option<String>,
    /// The range for Service addresses [default: the source's]
    #[arg(long, value_name = "CIDR[,CIDR]", value_parser = settings::ranges::service_cidr)]
    service_cidr: Option<String>,
    /// The number of revisions to skip, because the source issues more until it is stopped
    #[arg(long, value_name = "REVISIONS", default_value_t = MIGRATION_GAP)]
    revision_gap: u64,
}

pub fn run(args: Args) -> Result<ExitCode> {
    let mut builder = tempfile::Builder::new();
    let scratch = builder
        .prefix("reckon-import-")
        .permissions(PermissionsExt::from_mode(0o700))
        .tempdir();
    let scratch = scratch.context("failed to create a temporary directory; check $TMPDIR")?;
    super::fork::on_server_runtime(async {
        let stop = client::signal::shutdown_signal()?;
        tokio::select! {
            code = args.import(scratch.path()) => code,
            () = stop => Ok(ExitCode::from(INTERRUPTED)),
        }
    })
}

impl Args {
    async fn import(&self, scratch: &Path) -> Result<ExitCode> {
        let mut entries = fs::read_dir(&self.data_dir).into_iter().flatten().flatten();
        let harmless = [
            "lost+found",
            private_files::MARKER,
            ::server::manifests::DIRECTORY,
        ];
        ensure!(
            self.check || entries.all(|it| harmless.iter().any(|name| it.file_name() == *name)),
            "{} is not empty; use another --data-dir",
            self.data_dir.display()
        );
        let authority = saved::read(&self.pki)
            .context("an import needs the source's CA with its key; set --pki")?;
        let mut survey = self.survey(&authority.certificate, scratch).await?;
        survey.report.accept(&self.accept);
        let (report, objects) = (&survey.report, survey.objects().len());
        let mut answer = json!({"objects": objects, "sourceRevision": survey.snapshot.revision, "refusals": report.refusals, "notes": report.notes});
        let notes = report.notes.iter().map(|it| format!("note: {it}"));
        let mut lines = Vec::from_iter(
            notes
                .chain(report.refusals.iter().map(|it| format!("refused: {it}")))
                .map(|line| escape(&line)),
        );
        if !report.refusals.is_empty() {
            lines
                .push("Nothing was changed. Remove each cause, or name it in --accept.".to_owned());
        } else if self.check {
            lines.push(format!(
                "{objects} objects can be imported. Nothing was changed."
            ));
        } else {
            let (servers, pki) = (self.servers(&survey.settings)?, self.data_dir.join("pki"));
            super::data_directory::prepare(&self.data_dir, Role::Server)?;
            saved::install(&authority, &pki)?;
            servers::write(&servers)?;
            lines.extend(recovery_key::create_first(&pki)?);
            answer["revision"] = json!(self.write(&survey, &self.data_dir).await?);
            answer["servers"] = json!(servers);
            lines.push(format!("Imported {objects} objects. Stop every kube-apiserver now, because later writes do not carry over."));
            lines.extend(servers::start_steps(&servers, &self.data_dir, true));
            lines.push(
                "The cluster keeps all history until you run 'reckon retention set --defaults'."
                    .to_owned(),
            );
        }
        output::print(self.connection.output, &answer, || lines.join("\n") + "\n")?;
        Ok(if report.refusals.is_empty() {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        })
    }

    async fn survey(&self, ca_pem: &str, scratch: &Path) -> Result<Survey> {
        let (source, mut given) = (Source::new(self.connection.config()?)?, Settings::default());
        given.set_default("cluster-cidr", &self.cluster_cidr);
        given.set_default("service-cidr", &self.service_cidr);
        let names = pki::served_names(&self.pki.join("apiserver.crt"));
        given.set_default(
            "tls-san",
            names
                .iter()
                .filter(|name| !SERVED_NAMES.contains(&name.as_str())),
        );
        let (_progress, unreadable) = (Progress::start("Checking the source"), || {
            format!("failed to read {}", source.url())
        });
        let mut survey = Survey::of(&source, ca_pem, given)
            .await
            .with_context(unreadable)?;
        let copied = Instant::now();
        if names.is_empty() {
            survey.report.refuse("server-names", "--pki has no readable apiserver.crt, so the names at which clients reach the API are unknown");
        }
        if let Err(error) = self.rehearse(&source, &mut survey, scratch).await {
            survey.report.refuse(
                "rehearsal",
                format!("failed to try the takeover on a copy: {error:#}"),
            );
        }
        if !self.check {
            sleep_until(copied + WRITERS_WAIT).await;
            check_writers(
                &survey.snapshot,
                &Snapshot::take(&source).await.with_context(unreadable)?,
                &mut survey.report,
            );
        }
        Ok(survey)
    }

    /// Returns the new cluster's revision.
    async fn write(&self, survey: &Survey, directory: &Path) -> Result<u64> {
        let pki = files::pki_directory(directory)?;
        secret_keys::create(&pki)?;
        let keys = KeyArgs {
            secrets_key_file: None,
            kms_endpoint: None,
        }
        .config(&pki.join("ca.crt"))?;
        let wrappers = security::encryption::wrappers(&keys).map_err(Error::msg)?;
        let keyring = Keyring::generate(1, &wrappers, &seams::SystemEntropy)
            .await
            .map_err(Error::msg)?;
        let above = survey.snapshot.revision.saturating_add(self.revision_gap);
        let copy = Import {
            objects: survey.objects(),
            token_keys: &survey.token_keys,
            above,
            keyring,
            user: &operator(),
        };
        import::write(copy, directory).with_context(|| {
            format!(
                "failed to write {}; empty it before you try again",
                directory.display()
            )
        })
    }

    fn servers(&self, settings: &Settings) -> Result<Vec<Server>> {
        let mut members = self.members.clone();
        if members.is_empty() {
            let host = address::primary()
                .context("failed to determine this machine's address; set --members")?;
            members.push((
                address::hostname()?.split('.').take(1).collect(),
                address::with_port(
                    &host.to_string(),
                    settings.port.unwrap_or(address::DEFAULT_PORT),
                )?,
            ));
        }
        let data_dir = std::path::absolute(&self.data_dir)?.display().to_string();
        let bundles = members.into_iter().map(|(name, advertise)| {
            security::authority::check::server_name(&name).map_err(Error::msg)?;
            let (mut flags, mut listen) = (
                settings.flags.clone(),
                address::default_listener(&advertise),
            );
            listen.set_port(advertise.rsplit(':').next().unwrap_or_default().parse()?);
            if settings.binds_own_address {
                listen = advertise.parse().context(
                    "the source has a --bind-address, so --members must give IP addresses",
                )?;
            }
            flags.insert("listen".to_owned(), vec![listen.to_string()]);
            let file_flags = settings
                .files
                .keys()
                .map(|flag| (flag.clone(), String::new()))
                .collect();
            let own = ServerSettings {
                name,
                advertise,
                data_dir: data_dir.clone(),
                flags,
                file_flags,
                ..ServerSettings::default()
            };
            Ok(Bundle {
                settings: own,
                files: settings.files.clone(),
                ..Bundle::default()
            })
        });
        servers::plan(&bundles.collect::<Result<Vec<_>>>()?, &self.data_dir, true)
    }
}
