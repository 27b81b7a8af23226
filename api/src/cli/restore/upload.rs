//! `reckon restore --from` into a running cluster: reads one namespace or object from the backup, and adds it to the request.

use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result, bail};
use eventstore::Key;
use history::archive::{Archive, Moment};
use history::restore::backup_objects::{self, Selection};
use history::restore::upload::{MAX_BYTES, MAX_OBJECTS};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::cli::backup::size;
use crate::cli::progress::Progress;

/// The request's other fields, and the JSON around each object.
const REQUEST_BYTES: usize = 4_096;
const ENTRY_BYTES: usize = 32;

/// `request` names the scope and the moment, as for `POST /reckon/v1/restore`.
pub async fn add_objects(request: &mut Value, url: &str, cluster: Option<Uuid>) -> Result<()> {
    let field = |name: &str| request[name].as_str();
    let namespace = field("namespace").unwrap_or_default();
    let selection = match (field("resource"), field("name")) {
        (Some(resource), Some(name)) => Selection::Object(Key::new(resource, namespace, name)),
        _ => Selection::Namespace(namespace.to_owned()),
    };
    let (archive, moment) = (Archive::open(url)?, Moment::parse(field("at"))?);
    let folder = tempfile::Builder::new()
        .prefix("reckon-restore-")
        .permissions(PermissionsExt::from_mode(0o700))
        .tempdir()
        .context("failed to create a temporary directory; check $TMPDIR")?;
    let progress = Progress::start("Scanning the backup");
    let on_progress = |step| progress.of_archive(step);
    let reading = backup_objects::read(
        &archive,
        cluster,
        moment,
        &selection,
        folder.path(),
        on_progress,
    );
    let (cluster, revision, objects) = reading.await?;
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
    let entries = objects.iter();
    let entries = entries.map(|it| json!({"resource": &*it.key.resource, "object": it.to_value()}));
    request["objects"] = entries.collect();
    request["at"] = json!(revision.to_string());
    request["source"] = json!({"url": url, "cluster": cluster});
    Ok(())
}
