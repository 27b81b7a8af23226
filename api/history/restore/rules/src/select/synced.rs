//! What a manager of Argo CD or Flux deleted in one sync, or because of its deletion or of an edit of it or its inputs. Its status
//! names the candidates, and each deletion's link decides.

use std::collections::BTreeSet;
use std::sync::Arc;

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

        let mut keys = self.keys(self.links.listed(link)?);
        if link.work == Work::Deletion {
            keys.extend(link.manager.iter().flat_map(|it| it.records()));
        }

        let mut found = Vec::new();
        for key in keys {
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

    /// What managers deleted because of this edit of a manager or an input, and the edits that they passed down.
    pub fn after_edit(&self, edit: &Version) -> Read<Vec<Version>> {
        let record = &edit.record;
        if record.before == 0 {
            return Ok(Vec::new());
        }

        let is_its = |link: &Link| matches!(&link.origin, Origin::Edit(it) if it.record.revision == record.revision);
        let managers = gitops::edited_managers(&self.reader.view(), &record.key);
        self.writes_of_all(&managers, record.revision - 1, &is_its, 0)
    }

    /// The same for all edits of an object after the revision `since`, at which it had the version `was`.
    pub fn after_edits(
        &self,
        was: &Arc<Object>,
        is: &Arc<Object>,
        since: u64,
    ) -> Read<Vec<Version>> {
        let managers = gitops::edited_managers(&self.reader.view(), &was.key);
        if managers.is_empty() || !gitops::is_edited(Some(was), Some(is)) {
            return Ok(Vec::new());
        }

        let is_its = |link: &Link| match &link.origin {
            Origin::Edit(it) => it.record.key == was.key && it.record.revision > since,
            _ => false,
        };
        self.writes_of_all(&managers, since, &is_its, 0)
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
        let last = self.reader.object(&manager.key, revision)?;
        let Some(last) = last.and_then(|it| Manager::new(&it)) else {
            return Ok(Vec::new());
        };

        let mut found = Vec::new();
        for key in self.keys(last.listed()).into_iter().chain(last.records()) {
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

    fn writes_of_all(
        &self,
        managers: &[Key],
        revision: u64,
        test: Test,
        depth: usize,
    ) -> Read<Vec<Version>> {
        let mut found = Vec::new();
        for key in managers {
            let then = self.reader.object(key, revision)?;
            if let Some(manager) = then.and_then(|it| Manager::new(&it)) {
                found.extend(self.writes(&manager, revision, test, depth)?);
            }
        }
        Ok(found)
    }

    /// The deletions of the manager's objects after `revision`, and its edits of other managers and their inputs, whose links pass
    /// the test.
    fn writes(
        &self,
        manager: &Manager,
        revision: u64,
        test: Test,
        depth: usize,
    ) -> Read<Vec<Version>> {
        let view = self.reader.view();
        let mut found = Vec::new();
        for key in self.keys(manager.listed()) {
            let Some(object) = self.reader.object(&key, revision)? else {
                continue;
            };
            if let Some((deletion, link)) = self.deletion(&object)?
                && link.chain().any(test)
            {
                found.push(deletion);
                continue;
            }

            let mut below = gitops::edited_managers(&view, &key);
            below.retain(|it| *it != manager.key);
            if !below.is_empty()
                && depth < MAX_DEPTH
                && let Some(edit) = self.passed_down(&key, revision, test)?
            {
                found.push(edit);
                found.extend(self.writes_of_all(&below, revision, test, depth + 1)?);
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
