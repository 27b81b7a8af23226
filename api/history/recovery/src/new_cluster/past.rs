//! Finds the revision that a restore asks for in the loaded history, and reads every object as of that revision.

use super::{failed, refused};
use archive::{ArchiveError, Chain, Moment};
use eventstore::View;
use eventstore_disk::{ReadError, Store};

pub(super) use recovery_rules::PastObjects;

const PAGE_OBJECTS: usize = 10_000;

/// The end of the event that a moment of the chain names.
pub(super) fn revision_of(
    moment: Moment,
    chain: &Chain,
    store: &Store,
) -> Result<u64, ArchiveError> {
    let base = chain.base.as_ref();
    let base = base.map(|base| base.head.beginning.revision);
    match (moment, base) {
        (Moment::End, _) => Ok(store.view().revision),
        (Moment::Revision(revision), Some(base)) if revision <= base => Ok(base),
        (Moment::Revision(revision), _) => store
            .not_lost(revision)
            .and_then(|()| store.event_end(revision))
            .map_err(failed),
        (Moment::Time(time), base) => match (store.revision_at(time), base) {
            (Ok(Some(revision)), _) => match store.lost_since(revision, time) {
                Ok(None) => Ok(revision),
                Ok(Some(ends)) => Err(refused(format!(
                    "the state at {} is lost: this cluster was restored from a history that ended at revision {revision}, {}",
                    time.milli(),
                    ends.milli()
                ))),
                Err(error) => Err(refused(error.to_string())),
            },
            (Ok(None), _) => Err(refused(format!(
                "the archive has nothing from before {}",
                time.milli()
            ))),
            // Before all that follows the base.
            (Err(ReadError::Compacted { .. }), Some(base)) => Ok(base),
            (Err(error), _) => Err(refused(error.to_string())),
        },
    }
}

pub(super) fn of_view(view: &View) -> PastObjects {
    let objects = view.objects();
    objects
        .map(|object| (object.key.clone(), object.clone()))
        .collect()
}

/// Leaves out the resources whose history the backup lacks.
pub(super) fn as_of(store: &Store, at: u64) -> Result<PastObjects, ArchiveError> {
    let view = store.view();
    if at == view.revision {
        return Ok(of_view(&view));
    }
    let mut then = PastObjects::new();
    for resource in view.resources() {
        if view.retention.horizon_of(resource) > at {
            continue;
        }
        let mut after = None;
        loop {
            let start = after.map_or(std::ops::Bound::Unbounded, std::ops::Bound::Excluded);
            let range = (start, std::ops::Bound::Unbounded);
            let page = store
                .list_at(resource, None, at, range, PAGE_OBJECTS)
                .map_err(failed)?;
            after = page
                .objects
                .last()
                .map(|last| (last.key.namespace.clone(), last.key.name.clone()));
            let objects = page.objects.into_iter();
            then.extend(objects.map(|object| (object.key.clone(), object)));
            if !page.more {
                break;
            }
        }
    }
    Ok(then)
}
