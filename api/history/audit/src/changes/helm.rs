//! Names the Helm operation of a change. Helm stores a release's new version before it changes anything, so the newest one tells.

use eventstore::{Actor, ChangeRecord, Envelope, Key, Object, Text};
use eventstore_disk::{ReadError, Store};
use protocol::HelmOperation;
use types::json::text;

const STORAGE: [&str; 2] = ["secrets", "configmaps"];
const PREFIX: &str = "sh.helm.release.v1.";
/// Helm keeps ten versions by default. With more than this, no operation is named.
const MAX_VERSIONS: usize = 300;
/// Helm writes a version a few times only.
const MAX_WRITES: usize = 8;

/// Adds the bytes that it reads to `cost`.
pub(super) fn operation(
    store: &Store,
    event: &Envelope,
    record: &ChangeRecord,
    cost: &mut usize,
) -> Result<Option<HelmOperation>, ReadError> {
    if !matches!(&*event.actor.as_local(), Actor::User { client, .. } if client.to_ascii_lowercase().starts_with("helm"))
    {
        return Ok(None);
    }
    match find(store, event, record, cost) {
        // Secrets may have a shorter retention.
        Err(ReadError::Compacted { .. } | ReadError::Lost { .. }) => Ok(None),
        found => found,
    }
}

fn find(
    store: &Store,
    event: &Envelope,
    record: &ChangeRecord,
    cost: &mut usize,
) -> Result<Option<HelmOperation>, ReadError> {
    let change = store.change_objects(record)?;
    let object = change
        .after
        .or(change.before)
        .map_or_default(|object| object.to_value());
    let annotation = |name: &str| text(&object["metadata"]["annotations"][name]);
    let (namespace, release) = match version_of(&record.key) {
        Some((release, _)) => (record.key.namespace.as_str(), release),
        None => (
            annotation("meta.helm.sh/release-namespace"),
            annotation("meta.helm.sh/release-name"),
        ),
    };
    let at = if record.hash.is_some() {
        event.last
    } else {
        event.first - 1
    };
    for resource in STORAGE.into_iter().filter(|_| !release.is_empty()) {
        let place = |end: char| {
            (
                Text::from(namespace),
                Text::from(format!("{PREFIX}{release}.v{end}")),
            )
        };
        let page = store.list_at(
            resource,
            Some(namespace),
            at,
            place('0')..place(':'),
            MAX_VERSIONS,
        )?;
        *cost += page
            .objects
            .iter()
            .map(|object| object.bytes.len())
            .sum::<usize>();
        let versions = page.objects.iter().filter_map(|object| {
            Some((
                version_of(&object.key)
                    .filter(|(own, _)| *own == release)?
                    .1,
                &object.key,
            ))
        });
        let Some((version, key)) = versions.max().filter(|_| !page.more) else {
            continue;
        };
        let writes = store.history(key, Some(at + 1), MAX_WRITES)?;
        let Some(action) = writes
            .iter()
            .find_map(|write| action(write.after.as_deref()?))
        else {
            continue;
        };
        // An upgrade drops the oldest version before it stores its own.
        let is_next =
            record.hash.is_none() && version_of(&record.key).is_some() && action != "uninstall";
        let (version, action) = if is_next {
            (version + 1, "upgrade".to_owned())
        } else {
            (version, action)
        };
        return Ok(Some(HelmOperation {
            namespace: namespace.to_owned(),
            release: release.to_owned(),
            version,
            action,
        }));
    }
    Ok(None)
}

fn version_of(key: &Key) -> Option<(&str, u64)> {
    let (release, version) = key.name.strip_prefix(PREFIX)?.rsplit_once(".v")?;
    let version = version.parse::<u32>().ok()?.into();
    STORAGE
        .contains(&&*key.resource)
        .then_some((release, version))
}

fn action(version: &Object) -> Option<String> {
    match text(&version.to_value()["metadata"]["labels"]["status"]) {
        "uninstalling" | "uninstalled" => Some("uninstall".to_owned()),
        status => status.strip_prefix("pending-").map(str::to_owned),
    }
}
