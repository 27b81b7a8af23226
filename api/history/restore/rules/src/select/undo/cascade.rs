//! What the cluster did because of a selected change: it deleted or orphaned the dependents of a deleted object, or deleted the claims
//! of a StatefulSet that shrank.

use crate::definitions::RestoreCatalog;
use crate::dependents::{Dependent, Dependents, Link, owner_uids};
use crate::scope::claims_of_set;
use eventstore::{Folded, Key, Object, View};
use kinds::catalog::Catalog;
use past::Moment;
use past::desired::with_body;
use past::retained;
use past::set_claims::{self, STATEFUL_SETS};
use past::{Reader, Version};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::error::StatusError;
use types::json::{ensure_list, items};
use uuid::Uuid;

/// Up to this many revisions between two deletions are folded into the dependents. After more, they are read again.
const MAX_FOLDED: u64 = 2_000;

/// The objects that one change put at risk, as they were just before it.
#[derive(Clone)]
pub(super) struct Cascade {
    root: Key,
    /// False if the creation of the root is undone too. Only the dependents with selected changes of their own matter then.
    pub returns: bool,
    dependents: Vec<Dependent>,
    claims: Vec<Arc<Object>>,
}

/// What has happened to those objects.
pub(super) struct Effects {
    /// Their deletions, to be inverted. An object that is still to be deleted has a change to itself.
    pub changes: Vec<Folded>,
    /// Those that have only lost an owner, with its uid.
    pub orphans: Vec<(Arc<Object>, Uuid)>,
}

/// `changes` are in order, each with the revision before its event.
pub(super) fn find(
    reader: &Reader,
    catalogs: &mut RestoreCatalog,
    changes: &[(u64, Folded)],
) -> Result<Vec<Cascade>, StatusError> {
    let creations = changes.iter().filter(|(_, change)| change.before.is_none());
    let created =
        BTreeSet::from_iter(creations.filter_map(|(_, change)| Some(change.after.as_ref()?.uid())));
    let mut cascades = Vec::new();
    let mut loaded: Option<(u64, Catalog, Dependents)> = None;
    for (revision, change) in changes {
        let Some(before) = &change.before else {
            continue;
        };
        let moment = Moment::at(reader, *revision);
        let mut cascade = Cascade {
            root: change.key.clone(),
            returns: !created.contains(&before.uid()),
            dependents: Vec::new(),
            claims: Vec::new(),
        };
        match change
            .after
            .as_ref()
            .filter(|after| !after.is_terminating())
        {
            Some(after) if change.key.resource == STATEFUL_SETS => {
                let spec = &after.to_value()["spec"];
                if spec["persistentVolumeClaimRetentionPolicy"]["whenScaled"] == "Delete" {
                    cascade.claims = claims_of_set(&moment, before)?;
                    cascade.claims.retain(|claim| {
                        !set_claims::includes(&change.key.name, spec, &claim.key.name)
                    });
                }
            }
            Some(_) => continue,
            None => {
                let (as_of, catalog, mut dependents) = match loaded.take() {
                    Some((as_of, catalog, dependents)) if revision - as_of <= MAX_FOLDED => {
                        (as_of, catalog, dependents)
                    }
                    _ => (
                        *revision,
                        catalogs.build(&moment, &reader.view(), None)?,
                        Dependents::default(),
                    ),
                };
                let mut between = reader.scan_changes(as_of + 1..=*revision, |_| Ok(true))?;
                between.sort_by_key(|version| version.record.revision);
                for version in between {
                    if let Some(change) = retained(reader.change(&version.record))? {
                        dependents.fold(&change);
                    }
                }
                cascade.dependents = dependents.of(&catalog, &moment, before, true)?;
                loaded = Some((*revision, catalog, dependents));
            }
        }
        cascades.push(cascade);
    }
    Ok(cascades)
}

impl Cascade {
    pub fn dependents(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.dependents
            .iter()
            .filter(|_| self.returns)
            .map(|it| &it.object)
    }

    pub fn retain(&mut self, is_wanted: &mut impl FnMut(&Key) -> bool) {
        self.dependents
            .retain(|dependent| is_wanted(&dependent.object.key));
        self.claims.retain(|claim| is_wanted(&claim.key));
    }

    /// `is_done`: the undo has already written the object. `inverted`: the selected changes, and those of earlier runs.
    pub fn effects(
        &self,
        reader: &Reader,
        view: &View,
        is_done: impl Fn(&Key) -> bool,
        inverted: &BTreeMap<Key, Vec<Folded>>,
    ) -> Result<Effects, StatusError> {
        let inverted_after = |was: &Object| {
            let (revision, uid) = (was.revision(), was.uid());
            inverted
                .get(&was.key)
                .into_iter()
                .flatten()
                .filter(move |it| {
                    it.revision > revision && it.after.as_ref().is_some_and(|new| new.uid() == uid)
                })
        };
        let has_returned = |was: &Object| inverted_after(was).any(|it| it.before.is_none());
        let has_regained = |was: &Object, owner: &Uuid| {
            let is_owned = |it: &Arc<Object>| owner_uids(it).contains(owner);
            inverted_after(was).any(|it| {
                it.before.as_ref().is_some_and(|old| !is_owned(old))
                    && it.after.as_ref().is_some_and(is_owned)
            })
        };
        let change = |before: &Arc<Object>, after: Option<&Arc<Object>>| Folded {
            key: before.key.clone(),
            revision: before.revision() + 1,
            before: Some(before.clone()),
            after: after.cloned(),
        };
        let survivor = |was: &Object| {
            view.get(&was.key).filter(|live| {
                live.uid() == was.uid() && !live.is_terminating() && !has_returned(was)
            })
        };
        let mut changes = Vec::from_iter(
            self.claims
                .iter()
                .filter(|claim| survivor(claim).is_none())
                .map(|claim| change(claim, None)),
        );
        let mut orphans = Vec::new();
        let mut deleted = BTreeSet::from([&self.root]);
        for Dependent {
            object,
            parent,
            link,
        } in &self.dependents
        {
            if !deleted.contains(parent) {
                continue;
            }
            let live = survivor(object);
            let last = match live {
                Some(live) => live.clone(),
                None if is_done(&object.key) => object.clone(),
                None if has_returned(object) => match reader.deletion(object)? {
                    Some(start) => reader.object(&object.key, start.record.before)?,
                    None => None,
                }
                .unwrap_or_else(|| object.clone()),
                None => reader.last(object, Version::is_alive)?,
            };
            match link {
                // It was orphaned, or had another owner. If it is gone, that is another change.
                Link::Owner(uid)
                    if !owner_uids(&last).contains(uid) || has_regained(object, uid) =>
                {
                    orphans.push((object.clone(), *uid));
                }
                Link::Owner(_)
                    if live.is_none()
                        && !is_done(&object.key)
                        && is_deleted_by_person(reader, &last)? => {}
                _ => {
                    deleted.insert(&object.key);
                    changes.push(change(&last, live));
                }
            }
        }
        Ok(Effects { changes, orphans })
    }
}

/// While a finalizer holds an owner, its dependents stay. An operator that deletes them carries out that deletion, and a person does not.
/// `last` is the version before the deletion.
fn is_deleted_by_person(reader: &Reader, last: &Object) -> Result<bool, StatusError> {
    Ok(reader
        .deletion(last)?
        .is_some_and(|start| start.user().is_some() && !start.is_by_service_account()))
}

/// `live` with the reference that `was` had to the owner `uid`, unless a namesake or another controller has adopted it.
pub(super) fn with_owner(
    live: &Object,
    was: &Object,
    uid: Uuid,
) -> Result<Arc<Object>, StatusError> {
    let (mut value, was) = (live.to_value(), was.to_value());
    let references = ensure_list(&mut value["metadata"]["ownerReferences"]);
    let lost = items(&was["metadata"]["ownerReferences"])
        .iter()
        .find(|reference| reference["uid"] == uid.to_string());
    let lost = lost.filter(|lost| {
        !references.iter().any(|has| {
            (has["controller"] == true && lost["controller"] == true)
                || (&has["kind"], &has["name"]) == (&lost["kind"], &lost["name"])
        })
    });
    references.extend(lost.cloned());
    with_body(live, &value).map(Arc::new)
}
