//! Compares a base with the history around it. A restore may start from that base, and no digest covers its objects.

use crate::chain::read_page;
use crate::{Archive, ArchiveError, BaseFiles};
use eventstore::{Digest, Key, LEASES, Object, Stamps};
use eventstore_disk::Store;
use std::collections::BTreeMap;
use std::ops::Bound;

const PAGE_OBJECTS: usize = 2_000;

/// A Lease is kept whole, because either side may lack renewals that the other has.
type Versions = BTreeMap<Key, (Stamps, Digest, Option<Object>)>;

/// Fails with `Refused` if they differ. A base outside the store's history passes, and so does one with a damaged page, which the
/// caller reports.
pub(super) async fn compare(
    archive: &Archive,
    base: &BaseFiles,
    store: &Store,
) -> Result<(), ArchiveError> {
    let beginning = &base.head.beginning;
    let Ok(Some(event)) = store.recorded_at(beginning.revision) else {
        return Ok(());
    };
    let wrong = |why: &str| {
        let name = base.pages.first().map(|page| page.name.to_string());
        ArchiveError::Refused(format!("{}: {why}", name.unwrap_or_default()))
    };
    if (event.revision(), event.digest) != (beginning.revision, beginning.digest) {
        return Err(wrong(
            "the base belongs to a different history than the segments around it",
        ));
    }
    let mut versions = Versions::new();
    for page in &base.pages {
        let objects = match read_page(archive, page).await {
            Ok(page) => page.objects.into_iter(),
            Err(ArchiveError::File { .. }) => return Ok(()),
            Err(error) => return Err(error),
        };
        versions.extend(objects.map(|object| {
            let lease = (object.key.resource == LEASES).then(|| object.clone());
            (object.key, (object.stamps, object.hash, lease))
        }));
    }
    match first_difference(versions, base, store)? {
        Some(key) => Err(wrong(&format!(
            "the base and the segments before it differ in {key}; remove the base's files"
        ))),
        None => Ok(()),
    }
}

fn first_difference(
    mut versions: Versions,
    base: &BaseFiles,
    store: &Store,
) -> Result<Option<Key>, ArchiveError> {
    let (view, revision) = (store.view(), base.head.beginning.revision);
    let is_comparable = |resource: &str| {
        view.retention.horizon_of(resource) <= revision
            && !base.without.iter().any(|left_out| **left_out == *resource)
    };
    for resource in view.resources().filter(|resource| is_comparable(resource)) {
        let mut start = Bound::Unbounded;
        loop {
            let range = (start, Bound::Unbounded);
            let page = store.list_at(resource, None, revision, range, PAGE_OBJECTS);
            let page = page.map_err(|error| ArchiveError::Source(error.to_string()))?;
            for object in &page.objects {
                let is_same = versions
                    .remove(&object.key)
                    .is_some_and(|(stamps, hash, lease)| {
                        (stamps, hash) == (object.stamps, object.hash)
                            || lease.is_some_and(|lease| {
                                lease.revision() != object.revision() && lease.renews(object)
                            })
                    });
                if !is_same {
                    return Ok(Some(object.key.clone()));
                }
            }
            let Some(last) = page.objects.last().filter(|_| page.more) else {
                break;
            };
            start = Bound::Excluded((last.key.namespace.clone(), last.key.name.clone()));
        }
    }
    Ok(versions
        .into_keys()
        .find(|key| is_comparable(&key.resource)))
}
