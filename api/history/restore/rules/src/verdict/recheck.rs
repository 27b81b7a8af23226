//! Finds what has gone since a run began, of the objects that it wrote and those that belong with a cancelled deletion.

use std::collections::BTreeSet;
use std::sync::Arc;

use eventstore::{Key, Object, Text};
use kinds::catalog::Catalog;
use past::{Read, Reader, Version};

use crate::caller::Caller;
use crate::notes::{Cure, Notes};
use crate::reason::{Class, Reason};
use crate::related::Related;
use crate::select::cleanup::{self, Deleted};
use crate::step::{Action, Restored};

pub struct Recheck<'a> {
    pub reader: &'a Reader,
    pub catalog: &'a Catalog,
    pub caller: &'a dyn Caller,
    pub restored: &'a Restored,
    /// The objects whose deletion was cancelled under another program's finalizer, and those that belong with them.
    pub watched: &'a [Arc<Object>],
    /// The newest revision when the run began.
    pub began: u64,
}

impl Recheck<'_> {
    /// Replaces what the last plan has said of each such object.
    pub fn run(&self, last: &mut Notes) -> Read<()> {
        for deleted in self.deletions()? {
            if self.has_returned(&deleted)? {
                continue;
            }

            let key = &deleted.object.key;
            let reason = Reason::DeletedAfterStart {
                user: deleted.user.clone(),
                revision: deleted.version.event.last,
            };
            last.retain(|note| note.key != *key || note.class() != Class::Skipped);
            last.add(key, reason);
            last.cures.push(Cure::Revert(key.clone()));
        }
        Ok(())
    }

    fn deletions(&self) -> Read<Vec<Deleted>> {
        let mut related = Related::default();
        let mut holders = BTreeSet::new();
        for object in self.watched {
            related.insert(object);
            let periods = cleanup::periods(self.reader, object)?;
            holders.extend(periods.into_iter().flat_map(|it| it.holders));
        }

        let roots = |user: &Text, version: &Version| {
            let key = &version.record.key;
            Vec::from_iter(
                (holders.contains(user) || self.was_brought_back(key)).then(|| key.clone()),
            )
        };
        let since = self.began + 1..=self.reader.view().revision;
        let mut others = cleanup::deletions(self.reader, self.catalog, self.caller, since, roots)?;

        let own = others.extract_if(.., |it| self.was_brought_back(&it.object.key));
        let mut gone = Vec::from_iter(own);
        gone.extend(related.absorb(&mut others, |it| &it.object));
        Ok(gone)
    }

    fn was_brought_back(&self, key: &Key) -> bool {
        let is_written = self
            .restored
            .get(key)
            .is_some_and(|it| *it != Action::Delete);
        is_written || self.watched.iter().any(|it| it.key == *key)
    }

    /// Whether the deletion was cancelled, or a restore has written the object since.
    fn has_returned(&self, deleted: &Deleted) -> Read<bool> {
        let newest = self.reader.later(&deleted.object).next().transpose()?;
        if newest.is_some_and(|it| it.is_alive()) {
            return Ok(true);
        }

        let revision = deleted.version.record.revision;
        for version in self.reader.changes(&deleted.object.key, revision, u64::MAX) {
            if version?.is_restore() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
