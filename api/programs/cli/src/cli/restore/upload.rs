//! `reckon restore --backup` into a running cluster: reads one namespace or object from the backup, and adds it to the request.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use apiserver::secrets::generation_of;
use archive::{Archive, Moment};
use eventstore::{Key, Object, View};
use protocol::{Encryption, RestoreRequest, UploadSource, UploadedObject};
use restore::backup_objects::{self, Selection};
use restore::upload::{MAX_BYTES, MAX_OBJECTS};
use serde_json::value::to_raw_value;

use crate::backup_keys::{BackupKeyArgs, choose_cluster, cluster_at};
use crate::cli::backup::size;
use crate::cli::progress::Progress;
use client::commands::backup_flags::RestoreFlags;
use client::rest::Client;

/// The request's other fields, and the JSON around each object.
const REQUEST_BYTES: usize = 4_096;
const ENTRY_BYTES: usize = 32;

/// `request` names the scope and the moment, which is empty for the backup's end. `pki`: where to look for a key file.
pub async fn add_objects(
    request: &mut RestoreRequest,
    url: &str,
    flags: &RestoreFlags,
    keys: &BackupKeyArgs,
    client: &Client,
    pki: &[PathBuf],
) -> Result<()> {
    let at = Some(request.at.as_str()).filter(|at| !at.is_empty());
    let namespace = request.namespace.as_deref().unwrap_or_default();
    let selection = match (request.resource.as_deref(), request.name.as_deref()) {
        (Some(resource), Some(name)) => Selection::Object(Key::new(resource, namespace, name)),
        _ if namespace.is_empty() => {
            bail!("restore cluster-scoped objects from a backup one at a time, as KIND/NAME")
        }
        _ => Selection::Namespace(namespace.to_owned()),
    };
    let (archive, moment) = (Archive::open(url)?, Moment::parse(at)?);
    let chosen = choose_cluster(&archive, flags.cluster).await?;
    let cluster = cluster_at(&archive, chosen, moment).await?;
    let folder = tempfile::Builder::new()
        .prefix("reckon-restore-")
        .permissions(PermissionsExt::from_mode(0o700))
        .tempdir()
        .context("failed to create a temporary directory; check $TMPDIR")?;
    let progress = Progress::start("Scanning the backup");
    let on_progress = |step| progress.of_archive(step);
    let reading = backup_objects::read(
        &archive,
        Some(cluster),
        moment,
        &selection,
        folder.path(),
        on_progress,
    );
    let (cluster, revision, mut objects) = reading.await?;
    if has_foreign_secrets(client, &objects).await? {
        let unlocking = keys.unlock(&archive, chosen, pki, flags.without_secrets);
        let secrets = unlocking.await?.0.keys.secrets(&View::default());
        // One that stays sealed is uploaded all the same, so that the server skips it and does not delete its own.
        for object in &mut objects {
            if let Ok(opened) = secrets.open(object) {
                *object = opened;
            }
        }
    }
    let sizes = objects.iter();
    let sizes = sizes.map(|object| object.bytes.len() + object.key.resource.len() + ENTRY_BYTES);
    let bytes = sizes.sum::<usize>() + REQUEST_BYTES;
    if bytes > MAX_BYTES || objects.len() > MAX_OBJECTS {
        bail!(
            "{} objects of {} are too many for one restore into a running cluster, which takes {MAX_OBJECTS} objects and {}; restore \
             single objects, or a new cluster with --data-dir",
            objects.len(),
            size(bytes as u64),
            size(MAX_BYTES as u64)
        );
    }
    let entries = objects.iter().map(|object| {
        Ok(UploadedObject {
            resource: object.key.resource.to_string(),
            object: to_raw_value(&object.to_value())?,
        })
    });
    request.objects = Some(entries.collect::<Result<_>>()?);
    request.at = revision.to_string();
    request.source = Some(UploadSource {
        url: url.to_owned(),
        cluster,
    });
    Ok(())
}

/// Whether the running cluster lacks the keys of a Secret. It has those of its own backups, and opens such Secrets itself.
async fn has_foreign_secrets(client: &Client, objects: &[Arc<Object>]) -> Result<bool> {
    let needed = Vec::from_iter(objects.iter().filter_map(|object| generation_of(object)));
    if needed.is_empty() {
        return Ok(false);
    }
    let status = client.read::<Encryption>("/reckon/v1/encryption").await;
    let status = status.context("failed to ask the cluster for the keys that it has")?;
    let known = status.generation_ids.unwrap_or_default();
    Ok(needed
        .iter()
        .any(|id| !known.contains(&format!("{id:016x}"))))
}
