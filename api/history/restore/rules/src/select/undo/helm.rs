//! Finds the changes of Helm's last install, upgrade, rollback or uninstall of a release.
//!
//! Helm records an operation in a Secret or a ConfigMap before it changes anything, and again at the end. The operation is what the same
//! user did to the release's objects between those writes.

use crate::caller::{Caller, SECRET_NEEDS_RIGHT};
use crate::needs::RELEASE_NAMESPACE;
use eventstore::{Key, Object};
use past::{Reader, Version};
use serde_json::Value;
use types::error::StatusError;
use types::json::text;

const STORAGE: [&str; 2] = ["secrets", "configmaps"];
const UNINSTALLING: &str = "uninstalling";

pub(super) fn last_operation(
    reader: &Reader,
    caller: &dyn Caller,
    namespace: &str,
    release: &str,
    at: u64,
) -> Result<Vec<Version>, StatusError> {
    let is_record = |key: &Key| {
        let name = key
            .name
            .strip_prefix("sh.helm.release.v1.")
            .unwrap_or_default();
        key.namespace == namespace
            && STORAGE.contains(&&*key.resource)
            && name
                .rsplit_once(".v")
                .is_some_and(|(name, _)| name == release)
    };
    let view = reader.view();
    let records = STORAGE
        .iter()
        .flat_map(|resource| view.list(resource, Some(namespace)));
    let newest = records
        .filter(|it| is_record(&it.key))
        .map(|it| it.revision())
        .max();
    let (mut start, mut end) = (None, None);
    reader.scan_events(
        view.retention.horizon() + 1..=newest.unwrap_or(at).min(at),
        |event| {
            for version in reader
                .versions_of(&event)
                .filter(|it| is_record(&it.record.key) && it.is_edit() && !it.is_restore())
            {
                let change = reader.change(&version.record)?;
                let (before, after) = (
                    status(change.before.as_deref()),
                    status(change.after.as_deref()),
                );
                // An operation that was killed has recorded no end.
                end.get_or_insert(if after.starts_with("pending") || after == UNINSTALLING {
                    at
                } else {
                    event.last
                });
                if change.before.is_none() || (after == UNINSTALLING && before != UNINSTALLING) {
                    start = Some(version);
                }
            }
            Ok(start.is_none())
        },
    )?;
    let Some((start, end)) = start
        .zip(end)
        .filter(|(start, _)| caller.sees(&start.record.key))
    else {
        return Ok(Vec::new());
    };
    // Helm would otherwise report a version that is no longer deployed.
    if caller.masks(&start.record.key) {
        return Err(StatusError::forbidden(
            "",
            "secrets",
            &start.record.key.name,
            SECRET_NEEDS_RIGHT,
        ));
    }
    let belongs = |object: &Value| {
        let annotations = &object["metadata"]["annotations"];
        (annotations["meta.helm.sh/release-name"] == release
            && annotations[RELEASE_NAMESPACE] == namespace)
            || (annotations["helm.sh/hook"].is_string()
                && object["metadata"]["namespace"] == namespace)
    };
    reader.scan_changes(start.event.first..=end, |version| {
        if version.identity() != start.identity() || version.is_restore() || !version.is_edit() {
            return Ok(false);
        }
        let change = reader.change(&version.record)?;
        Ok(is_record(&change.key)
            || change
                .before
                .iter()
                .chain(&change.after)
                .any(|object| belongs(&caller.open(object).unwrap_or_else(|| object.to_value()))))
    })
}

fn status(record: Option<&Object>) -> String {
    record.map_or_else(String::new, |record| {
        text(&record.to_value()["metadata"]["labels"]["status"]).to_owned()
    })
}
