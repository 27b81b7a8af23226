//! Finds the changes of Helm's last install, upgrade, rollback or uninstall of a release.
//!
//! Helm records an operation in a Secret or a ConfigMap before it changes anything, and again at the end. The operation is what the same
//! user did to the release's objects between those writes.

use crate::caller::{Caller, SECRET_NEEDS_RIGHT};
use crate::needs::RELEASE_NAMESPACE;
use eventstore::{Key, Object, View};
use past::{Reader, Version};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use types::error::StatusError;
use types::json::text;

const STORAGE: [&str; 2] = ["secrets", "configmaps"];
const UNINSTALLING: &str = "uninstalling";

/// The record of one revision of a release.
struct Record<'a> {
    /// Its namespace and name.
    release: (&'a str, &'a str),
    number: u64,
}

impl<'a> Record<'a> {
    fn of(key: &'a Key) -> Option<Self> {
        if !STORAGE.contains(&&*key.resource) {
            return None;
        }
        let (name, number) = key
            .name
            .strip_prefix("sh.helm.release.v1.")?
            .rsplit_once(".v")?;
        Some(Self {
            release: (&key.namespace, name),
            number: number.parse().ok()?,
        })
    }
}

/// The records among `selected` of the releases that have had a later operation. Their earlier versions would show two revisions as
/// deployed.
pub(super) fn superseded_records(view: &View, selected: &[Version]) -> BTreeSet<Key> {
    let mut newest = BTreeMap::new();
    for creation in selected.iter().filter(|it| it.record.before == 0) {
        if let Some(record) = Record::of(&creation.record.key) {
            let number = newest.entry(record.release).or_insert(record.number);
            *number = record.number.max(*number);
        }
    }

    newest.retain(|release, number| {
        let (namespace, _) = *release;
        let live = STORAGE.iter().flat_map(|it| view.list(it, Some(namespace)));
        let mut records = live.filter_map(|it| Record::of(&it.key));
        records.any(|it| it.release == *release && it.number > *number)
    });

    let keys = selected.iter().map(|it| &it.record.key);
    let is_superseded =
        |key: &&Key| Record::of(key).is_some_and(|it| newest.contains_key(&it.release));
    keys.filter(is_superseded).cloned().collect()
}

pub(super) fn last_operation(
    reader: &Reader,
    caller: &dyn Caller,
    namespace: &str,
    release: &str,
    at: u64,
) -> Result<Vec<Version>, StatusError> {
    let is_record =
        |key: &Key| Record::of(key).is_some_and(|it| it.release == (namespace, release));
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
    record.map_or_default(|record| {
        text(&record.to_value()["metadata"]["labels"]["status"]).to_owned()
    })
}
