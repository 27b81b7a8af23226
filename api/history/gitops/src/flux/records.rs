//! Helm's records of the release of a HelmRelease. Its inventory lacks them, and its status has their name and namespace.

use eventstore::Key;
use past::operation::HelmRecord;
use serde_json::Value;
use types::json::{items, text};

use crate::manager::Manager;

/// The newest versions of a release that may have a record. The helm-controller keeps five by default.
const MAX_RECORDS: u64 = 256;

/// Whether the object is a record of this release, of any version.
pub(super) fn includes(release: &Manager, object: &Value) -> bool {
    let metadata = &object["metadata"];
    let record = HelmRecord::named(text(&metadata["namespace"]), text(&metadata["name"]));
    let Some((record, newest)) = record.zip(newest(release)) else {
        return false;
    };
    object["kind"] == "Secret" && record.is_of(newest.namespace, newest.release)
}

/// The keys that its records can have. The status forgets a version before Helm deletes its record.
pub(super) fn keys(release: &Manager) -> Vec<Key> {
    let Some(newest) = newest(release) else {
        return Vec::new();
    };

    let versions = newest.version.saturating_sub(MAX_RECORDS)..newest.version;
    let record = |before: u64| HelmRecord {
        version: before + 1,
        ..newest
    };
    versions.map(|it| record(it).key("secrets")).collect()
}

fn newest(release: &Manager) -> Option<HelmRecord<'_>> {
    let status = release.status();
    let snapshot = items(&status["history"]).first()?;
    Some(HelmRecord {
        namespace: status["storageNamespace"].as_str()?,
        release: snapshot["name"].as_str()?,
        version: snapshot["version"].as_u64()?,
    })
}
