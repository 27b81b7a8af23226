//! What a manager of Argo CD or Flux deleted in one sync, or because of its own edit or deletion. Its status names the candidates,
//! and each deletion's link decides.

use std::collections::BTreeSet;

use eventstore::{Key, Object};
use gitops::{Link, Links, Listed, Manager, Origin, Work};
use kinds::catalog::Catalog;
use past::{Read, Reader, Version};

use super::cleanup::MAX_DEPTH;

/// The versions of a managed manager after an edit that are searched for the write that passed the edit down.
const MAX_LATER_VERSIONS: usize = 64;

pub struct Synced<'a> {
    reader: &'a Reader,
    catalog: &'a Catalog,
    links: Links,
}

/// Whether a link is the one that is searched for. It is asked of each link in a chain.
type Test<'a> = &'a dyn Fn(&Link) -> bool;

impl<'a> Synced<'a> {
    pub fn new(reader: &'a Reader, catalog: &'a Catalog) -> Self {
        Self {
            reader,
            catalog,
            links: Links::new(reader),
        }
    }

    /// Whether a write is known to belong to a manager. No guess is made about such a write.
    pub fn is_linked(&self, write: &Version) -> Read<bool> {
        Ok(self.links.of(write)?.is_some_and(|it| it.is_checked()))
    }

    /// The deletions of the sync that made this deletion, or of the manager's own deletion.
    pub fn with_deletion(&self, deletion: &Version) -> Read<Vec<Version>> {
        let Some(link) = &self.links.of(deletion)? else {
            return Ok(Vec::new());
        };
        let cause = link.origin.cause().map(|it| it.record.revision);
        let start = match (link.work, cause) {
            (Work::Sync { start }, _) | (Work::Deletion, Some(start)) => start,
            (Work::Deletion, None) | (Work::Unknown(_), _) => return Ok(Vec::new()),
        };

        let mut found = Vec::new();
        for key in self.keys(self.links.listed(link)?) {
            if let Some(object) = self.reader.object(&key, start - 1)?
                && let Some((deletion, other)) = self.deletion(&object)?
                && other.key == link.key
                && other.work == link.work
                && other.manager.as_ref().map(|it| it.uid())
                    == link.manager.as_ref().map(|it| it.uid())
            {
                found.push(deletion);
            }
        }
        Ok(found)
    }

    /// What a manager deleted because of this edit of it, and the edits that it passed down to other managers.
    pub fn after_edit(&self, edit: &Version) -> Read<Vec<Version>> {
        let record = &edit.record;
        if !gitops::is_manager(&record.key.resource) || record.before == 0 {
            return Ok(Vec::new());
        }
        let Some(before) = self.reader.object(&record.key, record.revision - 1)? else {
            return Ok(Vec::new());
        };

        let is_its = |link: &Link| matches!(&link.origin, Origin::Edit(it) if it.record.revision == record.revision);
        self.writes(&before, record.revision - 1, &is_its, 0)
    }

    /// The same for all edits after the revision `since`, at which the manager had this version.
    pub fn after_edits(&self, manager: &Object, since: u64) -> Read<Vec<Version>> {
        let is_its = |link: &Link| {
            link.key == manager.key
                && matches!(&link.origin, Origin::Edit(it) if it.record.revision > since)
        };
        self.writes(manager, since, &is_its, 0)
    }

    /// What a manager deleted because it was deleted itself, after this version.
    pub fn after_deletion(&self, manager: &Object) -> Read<Vec<Version>> {
        if !gitops::is_manager(&manager.key.resource) {
            return Ok(Vec::new());
        }
        let Some(start) = self.reader.deletion(manager)? else {
            return Ok(Vec::new());
        };
        let revision = start.record.revision - 1;
        let Some(last) = self.reader.object(&manager.key, revision)? else {
            return Ok(Vec::new());
        };

        let mut found = Vec::new();
        for key in self.keys(Manager::new(&last).iter().flat_map(Manager::listed)) {
            if let Some(object) = self.reader.object(&key, revision)?
                && let Some((deletion, link)) = self.deletion(&object)?
                && link.key == manager.key
                && link.work == Work::Deletion
                && link
                    .origin
                    .cause()
                    .is_none_or(|it| it.record.revision == start.record.revision)
            {
                found.push(deletion);
            }
        }
        Ok(found)
    }

    /// The deletions of the manager's objects after `revision`, and the edits of its managers, whose links pass the test.
    fn writes(
        &self,
        manager: &Object,
        revision: u64,
        test: Test,
        depth: usize,
    ) -> Read<Vec<Version>> {
        let mut found = Vec::new();
        for key in self.keys(Manager::new(manager).iter().flat_map(Manager::listed)) {
            let Some(object) = self.reader.object(&key, revision)? else {
                continue;
            };

            if let Some((deletion, link)) = self.deletion(&object)?
                && link.chain().any(test)
            {
                found.push(deletion);
            } else if gitops::is_manager(&key.resource)
                && key != manager.key
                && depth < MAX_DEPTH
                && let Some(edit) = self.passed_down(&key, revision, test)?
            {
                found.push(edit);
                found.extend(self.writes(&object, revision, test, depth + 1)?);
            }
        }
        Ok(found)
    }

    fn passed_down(&self, key: &Key, mut revision: u64, test: Test) -> Read<Option<Version>> {
        for _ in 0..MAX_LATER_VERSIONS {
            let next = self.reader.first_change(key, revision)?;
            let Some(next) = next.filter(Version::is_alive) else {
                break;
            };
            if self.links.of(&next)?.is_some_and(|it| it.chain().any(test)) {
                return Ok(Some(next));
            }
            revision = next.record.revision;
        }
        Ok(None)
    }

    /// The start of the object's next deletion, if that has a link and the object has not returned.
    fn deletion(&self, object: &Object) -> Read<Option<(Version, Link)>> {
        let view = self.reader.view();
        let live = view.get(&object.key).filter(|it| !it.is_terminating());
        if object.is_terminating() || live.is_some_and(|it| it.uid() == object.uid()) {
            return Ok(None);
        }

        let Some(deletion) = self.reader.deletion(object)? else {
            return Ok(None);
        };
        Ok(self.links.of(&deletion)?.map(|link| (deletion, link)))
    }

    fn keys(&self, listed: impl IntoIterator<Item = Listed>) -> BTreeSet<Key> {
        let keys = listed.into_iter().filter_map(|it| it.key(self.catalog));
        keys.collect()
    }
}
