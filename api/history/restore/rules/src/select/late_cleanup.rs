//! What an operator without a finalizer deleted after its custom resource had gone.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use eventstore::{Object, Text};
use kinds::catalog::Catalog;

use crate::caller::Caller;
use crate::finalizers;
use crate::related::Related;
use crate::select::cleanup::{Deleted, unlinked_deletions};
use past::Read;
use past::{Reader, Version};

/// Bounds the search after each removal. A claim that went later still keeps the resource from returning without it.
const MAX_REVISIONS: u64 = 10_000;

/// The deletions of objects that belong with a returning resource, by a service account that had written it or one of them.
pub fn find(
    reader: &Reader,
    catalog: &Catalog,
    caller: &dyn Caller,
    returning: &[Arc<Object>],
) -> Read<Vec<Deleted>> {
    let mut absent = Vec::new();
    for object in returning {
        if catalog
            .by_resource(&object.key.resource)
            .is_some_and(|kind| kind.definition.is_some())
            && finalizers::foreign(object).is_empty()
        {
            absent.extend(absence(reader, object)?.map(|revisions| (object, revisions)));
        }
    }
    absent.sort_by_key(|(_, revisions)| *revisions.start());
    let is_near = |root: &Object, version: &Version| {
        root.key.namespace.is_empty() || root.key.namespace == version.record.key.namespace
    };
    let any_root = |_: &Text, version: &Version| {
        let root = absent
            .iter()
            .take_while(|_| version.is_by_service_account())
            .find(|(root, _)| is_near(root, version));
        Vec::from_iter(root.map(|(root, _)| root.key.clone()))
    };
    let (mut candidates, mut next) = (Vec::new(), 0);
    for (_, revisions) in &absent {
        if *revisions.end() >= next {
            candidates.extend(unlinked_deletions(
                reader,
                catalog,
                caller,
                next.max(*revisions.start())..=*revisions.end(),
                any_root,
            )?);
            next = revisions.end() + 1;
        }
    }
    let mut found = Vec::new();
    for (root, revisions) in absent {
        let mut own = Vec::from_iter(candidates.iter().filter(|it| {
            revisions.contains(&it.version.record.revision) && is_near(root, &it.version)
        }));
        if own.is_empty() {
            continue;
        }
        let mut related = Related::default();
        related.insert(root);
        let own = related.absorb(&mut own, |it| &it.object);
        let mut operators = BTreeSet::new();
        for object in own.iter().map(|it| &it.object).chain([root]) {
            let versions = reader.recent(object)?;
            operators.extend(
                versions
                    .iter()
                    .filter(|it| it.record.revision < *revisions.start())
                    .filter_map(Version::user),
            );
        }
        for deleted in own.into_iter().filter(|it| operators.contains(&it.user)) {
            if reader
                .object(&deleted.object.key, revisions.start() - 1)?
                .is_some_and(|it| it.uid() == deleted.object.uid())
            {
                found.push(Deleted {
                    roots: vec![root.key.clone()],
                    ..deleted.clone()
                });
            }
        }
    }
    Ok(found)
}

/// From the object's deletion until its name is used again.
fn absence(reader: &Reader, object: &Object) -> Read<Option<RangeInclusive<u64>>> {
    let Some(start) = reader.deletion(object)?.map(|it| it.record.revision) else {
        return Ok(None);
    };
    let mut end = reader.view().revision.min(start + MAX_REVISIONS);
    for version in reader.changes(&object.key, start, end) {
        let version = version?;
        if version.is_alive() {
            end = version.record.revision;
        }
    }
    Ok((start < end).then_some(start + 1..=end))
}
