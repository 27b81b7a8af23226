//! `reckon backup verify`: loads the whole backup as a restore would, then discards the result.

use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use archive::{Chains, Report, Verified, verify};
use serde_json::{Value, json};
use uuid::Uuid;

use super::location::Location;
use super::{URLS, collected, size};
use crate::backup_keys::{BackupKeyArgs, choose_unambiguous};
use crate::cli::progress::Progress;
use crate::cli::{REVISION_GAP, recover};
use crate::recovery_key;
use client::exit_code::INTERRUPTED;
use client::output::{self, Format};
use client::signal::shutdown_signal;

#[derive(clap::Args)]
#[command(mut_arg("recovery_key_file", |key| key.requires(clap::builder::Resettable::Reset)))]
#[command(after_help = format!("\
Examples:
  reckon backup verify
  reckon backup verify --backup s3://backups/reckon --recovery-key-file recovery.key

Reads every file, and needs temporary space for the history in $TMPDIR. Reports gaps: history that the cluster pruned before it was \
archived. Fails if a file is corrupt, or is missing between other files, unless other files cover the same revisions. To repair a \
backup, delete the corrupt files: 'reckon backup create', or a leader with --archive, rewrites the history that the cluster still has.

Also fails without the keyring or a recovery bundle that the history needs, or if the backup has lost the CA's key or the key of the \
Secrets. It only warns if no server was given the CA's key. Given a key, it tries a recovery too, and fails if that does. With \
--live, that also proves to the cluster that you have a recovery key whose server has left.

{URLS}"))]
pub struct Args {
    /// The URL of the backup [default: the cluster's archive]
    #[arg(long = "backup", value_name = "URL")]
    from: Option<String>,
    /// The id of the cluster to verify, if the URL has backups of several [default: the running cluster, or with --backup the newest descendant]
    #[arg(long, value_name = "ID")]
    cluster: Option<Uuid>,
    #[command(flatten)]
    keys: BackupKeyArgs,
    #[command(flatten)]
    currency: super::currency::CurrencyArgs,
    /// Print machine-readable output in this format
    #[arg(short, long, value_name = "FORMAT", value_enum)]
    output: Option<Format>,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let location = Location::open(args.from.as_deref(), &args.currency.connection()).await?;
    let (archive, named) = (location.archive, args.cluster.or(location.cluster));
    let cluster =
        choose_unambiguous(&archive, args.currency.live_cluster().await?.or(named)).await?;
    let progress = Progress::start("Scanning the backup");
    let chains = Chains::of(&archive, cluster).await?;
    let objection = args
        .currency
        .objection(&archive, &chains, &progress)
        .await?;
    // What is loaded has Secrets, and must not stay.
    let stop = shutdown_signal()?;
    let folder = tempfile::Builder::new()
        .prefix("reckon-verify-")
        .tempdir()
        .context("failed to create a temporary directory; check $TMPDIR")?;
    let checking = async {
        let report = verify(&archive, &chains, folder.path(), |step| {
            progress.of_archive(step)
        })
        .await?;
        drop(progress);
        anyhow::Ok((report, try_recovery(&args, archive.url(), cluster).await))
    };
    let report = tokio::select! {
        report = checking => Some(report),
        () = stop => None,
    };
    let Some((report, recovery)) = report.transpose()? else {
        let place = folder.path().display().to_string();
        folder.close().with_context(|| {
            format!(
                "failed to remove {place}, which contains data from the backup; remove it manually"
            )
        })?;
        output::eprint_line("Interrupted: the backup was only partly verified.");
        return Ok(ExitCode::from(INTERRUPTED));
    };
    let stretches: Vec<Value> = report.sound.iter().map(stretch).collect();
    let gaps = report.gaps.iter();
    let gaps: Vec<Value> = gaps
        .map(|gap| json!({ "first": gap.first, "last": gap.last }))
        .collect();
    let newest = report.sound.last();
    let mut answer = json!({
        "ok": report.wrong.is_empty(), "cluster": cluster, "stretches": stretches, "gaps": gaps, "brokenOff": report.incomplete,
        "wrong": report.wrong, "needless": report.needless, "warnings": report.warnings, "last": newest.map(|newest| newest.chain.last()),
        "digest": newest.map(|newest| newest.digest.to_string()),
    });
    let mut text = text(cluster, &report);
    match &recovery {
        Some(Ok(())) => {
            answer["recoverable"] = json!(true);
            text += "A trial recovery with this key succeeded.\n";
        }
        Some(Err(error)) => {
            answer["ok"] = json!(false);
            answer["recoverable"] = json!(false);
            answer["reason"] = json!(format!("{error:#}"));
        }
        None => {}
    }
    if let Some(why) = &objection {
        (answer["ok"], answer["notCurrent"]) = (json!(false), json!(why));
    }
    let is_sound = answer["ok"] == true;
    let uncollected = match args.currency.live_client()? {
        Some(client) if is_sound => {
            let proved = args
                .keys
                .recovery_key_file
                .as_deref()
                .map(recovery_key::read);
            collected::objection(&client, proved.transpose()?.as_ref()).await?
        }
        _ => None,
    };
    if let Some(why) = &uncollected {
        answer["ok"] = json!(false);
        answer["recoverable"] = json!(false);
        answer["reason"] = json!(why);
    }
    output::print(args.output, &answer, || text)?;
    if let Some(why) = objection.or(uncollected) {
        bail!("backup verification failed: {why}");
    }
    recovery
        .transpose()
        .context("backup verification failed: a recovery would fail")?;
    match report.wrong.len() {
        0 => Ok(ExitCode::SUCCESS),
        many => bail!("backup verification failed: {many} of its parts are corrupt or missing"),
    }
}

/// Uses only the keys that the flags name, because this machine's may be lost with the cluster. None: they name none.
async fn try_recovery(args: &Args, url: &str, cluster: Uuid) -> Option<Result<()>> {
    let request = recover::Request {
        url: url.to_owned(),
        cluster: Some(cluster),
        at: None,
        data_dir: None,
        revision_gap: REVISION_GAP,
        keep_workloads: true,
        keep_running: false,
        full_history: false,
        passphrase_file: None,
        keys: Some(args.keys.clone()).filter(BackupKeyArgs::is_given)?,
        without_secrets: false,
        accepts_unreadable: false,
        is_drill: false,
        settings_from: Some(recovery::new_cluster::SettingsFrom::End),
        pki: Vec::new(),
    };
    Some(recover::data_dir::check(&request).await)
}

fn stretch(verified: &Verified) -> Value {
    let chain = &verified.chain;
    json!({
        "first": chain.first(), "last": chain.last(), "begins": chain.begins().map(|begins| begins.milli()), "time": chain.time().milli(),
        "events": verified.events, "versions": verified.versions, "bytes": chain.bytes(), "digest": verified.digest.to_string(),
    })
}

fn text(cluster: Uuid, report: &Report) -> String {
    let sound = report.sound.iter().map(|verified| {
        format!(
            "Verified {} events of cluster {cluster}, {}, {}; the digest is {}.\n",
            verified.events,
            verified.chain,
            size(verified.chain.bytes()),
            verified.digest
        )
    });
    let gaps = report.gaps.iter();
    let gaps = gaps.map(|gap| format!("Gap: {gap} are not in this backup.\n"));
    let incomplete = match report.incomplete {
        0 => String::new(),
        pages => format!("{pages} pages belong to incomplete base snapshots and are not needed.\n"),
    };
    let wrong = report.wrong.iter().chain(&report.needless);
    let wrong = wrong.map(|wrong| output::escape(wrong) + "\n");
    let warnings = report
        .warnings
        .iter()
        .map(|it| format!("Warning: {}.\n", output::escape(it)));
    sound
        .chain(gaps)
        .chain([incomplete])
        .chain(wrong)
        .chain(warnings)
        .collect()
}
