//! `reckon export --to-etcd`, which hands a cluster back to Kubernetes.

use std::path::PathBuf;
use std::process::ExitCode;

use adoption::export::{self, Etcd, EtcdTls};
use adoption::source::{Snapshot, Source};
use anyhow::{Context, Error, Result, anyhow, ensure};
use client::commands::export::Flags;
use client::output::{self, escape, shell_quote};
use serde_json::json;

use super::progress::Progress;
use crate::files;

/// More would take etcd longer than a few minutes.
const MAX_RAISE: u64 = 2_000_000;

pub async fn run(url: &str, args: &Flags) -> Result<ExitCode> {
    let connection = &args.history.command.connection;
    let status: protocol::Status = connection.client()?.read("/reckon/v1/status").await?;
    ensure!(
        status.mirror.is_none(),
        "a mirror may have gaps and lack the values of Secrets, so it cannot be exported to etcd"
    );
    let (source, etcd) = (
        Source::new(connection.config()?)?,
        connect(args, url).await?,
    );
    let (keys, revision) = etcd.size().await.map_err(Error::msg)?;
    ensure!(
        keys == 0,
        "the etcd at {url} is not empty: it has {keys} keys. Start one with a new data directory"
    );
    let key_set = source.get("/openid/v1/jwks").await?;
    let key_file = std::path::absolute(&args.token_keys_file)?;
    files::replace(
        &key_file,
        export::token_keys(&key_set)
            .context("a token key is not an RSA key")?
            .as_bytes(),
        0o644,
        |_| Ok(()),
    )?;
    let progress = Progress::start("Writing to etcd");
    raise(args, &etcd, revision, status.revision).await?;
    let snapshot = Snapshot::take(&source).await?;
    etcd.check_sizes(export::entries(&snapshot))
        .await
        .map_err(Error::msg)?;
    let incomplete = |error| {
        anyhow!(
            "{error}. The export is incomplete: empty this etcd, and do not start kube-apiserver on it"
        )
    };
    let objects = etcd
        .fill(export::entries(&snapshot))
        .await
        .map_err(incomplete)?;
    let warnings = export::warnings(
        &snapshot,
        &Snapshot::take(&source)
            .await
            .context("the export is written, but failed to check it for later changes")?,
        &key_set,
    );
    let issuer = source
        .find("/.well-known/openid-configuration")
        .await?
        .unwrap_or_default()["issuer"]
        .as_str()
        .map(str::to_owned);
    let flags = [
        (
            "service-account-key-file",
            Some(key_file.display().to_string()),
        ),
        ("service-account-issuer", issuer),
        (
            "service-cluster-ip-range",
            adoption::import::service_ranges(&source).await,
        ),
    ];
    let flags = Vec::from_iter(
        flags
            .into_iter()
            .filter_map(|(flag, value)| Some(format!("--{flag}={}", value?))),
    );
    drop(progress);
    let answer = json!({"objects": objects, "revision": snapshot.revision, "apiserverFlags": flags, "warnings": warnings});
    output::print(connection.output, &answer, || {
        let mut lines = Vec::from_iter(warnings.iter().map(|it| escape(&format!("warning: {it}"))));
        lines.push(format!(
            "Exported {objects} objects as of revision {}. Secrets are not encrypted in etcd.",
            snapshot.revision
        ));
        lines.push("Stop Reckon's servers now. Then start kube-apiserver at their addresses, with the same CA, its own token key, and:".to_owned());
        lines.extend(
            flags
                .iter()
                .map(|flag| format!("  {}", escape(&shell_quote(flag)))),
        );
        lines.extend(
            args.keep_etcd_revision
                .then(|| "Then restart every kubelet, kube-proxy and operator.".to_owned()),
        );
        lines.join("\n") + "\n"
    })?;
    Ok(ExitCode::SUCCESS)
}

async fn connect(args: &Flags, url: &str) -> Result<Etcd> {
    let scheme = if args.etcd_cafile.is_some() {
        "https://"
    } else {
        "http://"
    };
    ensure!(
        url.starts_with(scheme),
        "--to-etcd takes https://HOST:PORT with --etcd-cafile, or http://HOST:PORT without it"
    );
    let read = |path: &Option<PathBuf>| {
        path.as_ref()
            .map(|path| {
                text_file::read(path).with_context(|| format!("failed to read {}", path.display()))
            })
            .transpose()
    };
    let certificate_and_key = read(&args.etcd_certfile)?.zip(read(&args.etcd_keyfile)?);
    let tls = read(&args.etcd_cafile)?.map(|ca| EtcdTls {
        ca,
        certificate_and_key,
    });
    Etcd::connect(url, tls)
        .await
        .with_context(|| format!("failed to connect to {url}"))
}

/// A client that watches from a revision that etcd has yet to reach would hear of no change.
async fn raise(args: &Flags, etcd: &Etcd, mut reached: u64, own: u64) -> Result<()> {
    let target = if args.keep_etcd_revision {
        0
    } else {
        own.saturating_add(args.revision_gap)
    };
    ensure!(
        target.saturating_sub(reached) <= MAX_RAISE,
        "etcd is at revision {reached}, and must be above {target}. Restore a snapshot of the empty etcd with \
            'etcdutl snapshot restore --bump-revision {target} --mark-compacted', or use --keep-etcd-revision"
    );
    while reached < target {
        reached = etcd.raise(target).await.map_err(Error::msg)?;
    }
    Ok(())
}
