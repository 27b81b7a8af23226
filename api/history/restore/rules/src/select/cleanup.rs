//! What the holders of an object's finalizers deleted while it was terminating. That is part of its cascade if it belongs with a
//! returning object. The user is asked about the rest, because a busy operator also deletes other things. A deletion that is linked to
//! a manager of Argo CD or Flux needs no such guess.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use admission::write::SECRETS;
use eventstore::{Intent, Key, LEASES, Object, Text, View};
use kinds::catalog::Catalog;

use crate::answers::Answers;
use crate::caller::Caller;
use crate::dependents::RECORDS;
use crate::finalizers;
use crate::notes::Notes;
use crate::reason::Did;
use crate::related::Related;
use crate::select::synced::Synced;
use crate::volumes::{CLAIMS, VOLUMES};
use past::Read;
use past::desired::with_body;
use past::owners;
use past::{Reader, Version};

/// Objects with finalizers that each other's clean-up deletes, as applications of applications do.
pub const MAX_DEPTH: usize = 8;

/// The start of a deletion by a user.
#[derive(Clone)]
pub struct Deleted {
    pub user: Text,
    pub version: Version,
    /// Just before, in plaintext if the caller may read that. It is only compared, never stored.
    pub object: Arc<Object>,
    /// The terminating objects whose finalizers that user held.
    pub roots: Vec<Key>,
}

impl Deleted {
    /// The deletions among the writes of the manager `root`. Those of the garbage collector are in an owner's cascade.
    pub(super) fn all(reader: &Reader, writes: Vec<Version>, root: &Key) -> Read<Vec<Self>> {
        let mut all = Vec::new();
        for version in writes.into_iter().filter(|it| !it.is_alive()) {
            if let Some((user, object)) = version.user().zip(reader.change(&version.record)?.before)
            {
                all.push(Self {
                    user,
                    version,
                    object,
                    roots: vec![root.clone()],
                });
            }
        }
        Ok(all)
    }
}

#[derive(Clone, Default)]
pub struct Cleanup {
    pub included: Vec<Deleted>,
    pub others: Vec<Deleted>,
}

/// A time in which an object was terminating under another program's finalizer.
pub struct Period {
    root: Key,
    revisions: RangeInclusive<u64>,
    pub holders: BTreeSet<Text>,
}

impl Cleanup {
    /// `returning` has versions from before their deletions.
    pub fn find(
        reader: &Reader,
        catalog: &Catalog,
        caller: &dyn Caller,
        returning: &[Arc<Object>],
        answers: &Answers,
    ) -> Read<Self> {
        let mut found = Self::under_finalizers(reader, catalog, caller, returning, answers)?;
        let mut later = super::late_cleanup::find(reader, catalog, caller, returning)?;
        let synced = Synced::new(reader, catalog);
        for manager in returning {
            later.extend(Deleted::all(
                reader,
                synced.after_deletion(manager)?,
                &manager.key,
            )?);
        }

        let is_among = |all: &[Deleted], one: &Deleted| {
            all.iter()
                .any(|it| it.version.record.revision == one.version.record.revision)
        };
        later.retain(|it| !is_among(&found.included, it));
        found.others.retain(|it| !is_among(&later, it));
        found.included.extend(later);
        Ok(found)
    }

    fn under_finalizers(
        reader: &Reader,
        catalog: &Catalog,
        caller: &dyn Caller,
        returning: &[Arc<Object>],
        answers: &Answers,
    ) -> Read<Self> {
        let mut all = Vec::new();
        for object in returning {
            all.extend(periods(reader, object)?);
        }
        all.retain(|it| !it.holders.is_empty());
        let (first, last) = (
            all.iter().map(|it| *it.revisions.start()).min(),
            all.iter().map(|it| *it.revisions.end()).max(),
        );
        let Some((first, last)) = first.zip(last) else {
            return Ok(Self::default());
        };
        let roots = |user: &Text, version: &Version| {
            let open = all.iter().filter(|it| {
                it.holders.contains(user) && it.revisions.contains(&version.record.revision)
            });
            Vec::from_iter(open.map(|it| it.root.clone()))
        };
        let mut others = unlinked_deletions(reader, catalog, caller, first..=last, roots)?;
        let mut related = Related::default();
        returning.iter().for_each(|it| related.insert(it));
        let mut included = related.absorb(&mut others, |it| &it.object);
        included.extend(others.extract_if(.., |it| {
            answers.reverts_live_state(&it.object.key)
                || answers.reverts_user(&it.user, it.version.record.revision)
        }));
        Ok(Self { included, others })
    }

    pub fn retain(&mut self, is_wanted: &mut impl FnMut(&Key) -> bool) {
        self.included.retain(|it| is_wanted(&it.object.key));
        self.others.retain(|it| is_wanted(&it.object.key));
    }

    /// The claims that went with `root`, or may have.
    pub fn claims_of<'a>(&'a self, root: &'a Key) -> impl Iterator<Item = &'a Arc<Object>> {
        let all = self.included.iter().chain(&self.others);
        all.filter(move |it| it.object.key.resource == CLAIMS && it.roots.contains(root))
            .map(|it| &it.object)
    }

    /// Asks about each other deletion that passes `is_open` and still has an effect.
    pub fn ask(
        &self,
        view: &View,
        answers: &Answers,
        is_open: impl Fn(&Key) -> bool,
        notes: &mut Notes,
    ) {
        for Deleted { user, object, .. } in &self.others {
            if is_open(&object.key) && view.get(&object.key).is_none_or(|it| it.is_terminating()) {
                notes.add(
                    &object.key,
                    answers.program_change(user, Did::DeletedInCleanUp),
                );
            }
        }
    }
}

/// Those of [`deletions`] that belong to no manager.
pub(super) fn unlinked_deletions(
    reader: &Reader,
    catalog: &Catalog,
    caller: &dyn Caller,
    range: RangeInclusive<u64>,
    roots: impl Fn(&Text, &Version) -> Vec<Key>,
) -> Read<Vec<Deleted>> {
    let synced = Synced::new(reader, catalog);
    let mut unlinked = Vec::new();
    for deleted in deletions(reader, catalog, caller, range, roots)? {
        if !synced.is_linked(&deleted.version)? {
            unlinked.push(deleted);
        }
    }
    Ok(unlinked)
}

/// The deletions in a range for which `roots` gives any. It leaves out what controllers replace by themselves, and volumes, which
/// follow their claims.
pub fn deletions(
    reader: &Reader,
    catalog: &Catalog,
    caller: &dyn Caller,
    range: RangeInclusive<u64>,
    roots: impl Fn(&Text, &Version) -> Vec<Key>,
) -> Read<Vec<Deleted>> {
    let is_wanted = |it: &Version| {
        !it.is_alive()
            && !it.is_restore()
            && !RECORDS.contains(&&*it.record.key.resource)
            && ![LEASES, VOLUMES].contains(&&*it.record.key.resource)
    };
    let versions = reader.scan_changes(range, |it| {
        Ok(is_wanted(it) && it.user().is_some_and(|user| !roots(&user, it).is_empty()))
    })?;
    let mut found = Vec::new();
    for version in versions.into_iter().rev() {
        if let Some((user, object)) = version.user().zip(reader.change(&version.record)?.before)
            && !object.is_terminating()
            && !owners::is_left_to_controller(catalog, &object.key, &object.to_value())
        {
            // A Secret's annotations are encrypted.
            let object = match (object.key.resource == SECRETS)
                .then(|| caller.open(&object))
                .flatten()
            {
                Some(plain) => Arc::new(with_body(&object, &plain)?),
                None => object,
            };
            found.push(Deleted {
                roots: roots(&user, &version),
                user,
                version,
                object,
            });
        }
    }
    Ok(found)
}

/// Those after this version.
pub fn periods(reader: &Reader, object: &Object) -> Read<Vec<Period>> {
    let mut later = reader.later(object).collect::<Read<Vec<_>>>()?;
    later.reverse();
    let (mut periods, mut runs) = (
        Vec::new(),
        later
            .chunk_by(|one, next| one.is_alive() == next.is_alive())
            .peekable(),
    );
    while let Some(run) = runs.next() {
        let (start, last) = (&run[0].record, &run[run.len() - 1].record);
        if start.hash.is_none() || start.deletion.is_none() {
            continue;
        }
        let Some(marked) = reader
            .object(&start.key, start.revision)?
            .filter(|it| !finalizers::foreign(it).is_empty())
        else {
            continue;
        };
        let end = match (last.hash, runs.peek()) {
            (None, _) => last.revision,
            (_, Some(cancelled)) => cancelled[0].record.revision,
            _ => reader.view().revision,
        };
        periods.push(Period {
            root: start.key.clone(),
            revisions: start.revision + 1..=end,
            holders: holders(reader, &marked, run)?,
        });
    }
    Ok(periods)
}

/// The users who removed a finalizer. While the deletion is pending, or if a person ended it, also those who may hold one: they added
/// it, report the object's status, or are service accounts that update it.
fn holders(reader: &Reader, marked: &Object, terminating: &[Version]) -> Read<BTreeSet<Text>> {
    let changes_finalizers = |version: &Version| -> Read<bool> {
        let before = reader.object(&marked.key, version.record.revision - 1)?;
        let after = reader.object(&marked.key, version.record.revision)?;
        Ok(before.is_some_and(|it| {
            finalizers::foreign(&it) != after.map_or(Vec::new(), |it| finalizers::foreign(&it))
        }))
    };
    let (mut holders, mut is_complete) = (
        BTreeSet::new(),
        terminating
            .last()
            .is_some_and(|it| it.record.hash.is_none()),
    );
    for version in terminating[1..].iter().filter(|it| it.is_edit()) {
        if changes_finalizers(version)? {
            is_complete &= version.is_by_service_account();
            holders.extend(version.user());
        }
    }
    if is_complete {
        return Ok(holders);
    }
    for version in reader
        .recent(marked)?
        .iter()
        .skip(1)
        .chain(&terminating[1..])
    {
        if version.record.before > 0
            && !version.is_restore()
            && (version.is_by_service_account()
                || version.event.intent == Intent::Status
                || changes_finalizers(version)?)
        {
            holders.extend(version.user());
        }
    }
    Ok(holders)
}
