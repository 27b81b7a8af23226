//! Shows the manager of a change, such as Argo CD's Application, as far as the caller may read it.

use std::collections::BTreeMap;
use std::sync::Arc;

use eventstore::{ChangeRecord, Envelope, Key};
use eventstore_disk::Store;
use gitops::report::{self, Audience};
use gitops::{Link, Links};
use past::{Read, Version, retained};
use protocol::{Actor, ManagedBy};

use crate::viewer::Viewer;
use crate::{event_json, stored_history};

/// The cost of checking one link, in the units of a search's budget: about four random reads.
const LINK_COST: usize = 8 << 10;

/// Finds the links of the changes in one page, which bounds its caches.
pub(crate) struct PageLinks<'a> {
    store: &'a Store,
    viewer: &'a Viewer,
    pub links: Links,
    /// The event of the last change. One event may have hundreds.
    event: Option<Arc<Envelope>>,
    /// By the revision of a deletion that took other objects along.
    of_deletions: BTreeMap<u64, Option<Link>>,
}

impl<'a> PageLinks<'a> {
    pub fn new(store: &'a Store, viewer: &'a Viewer) -> Self {
        Self {
            store,
            viewer,
            links: Links::new(&stored_history::with_late_authors(store)),
            event: None,
            of_deletions: BTreeMap::new(),
        }
    }

    /// The change's own link, or else that of the deletion which led to it. Adds what it reads to `cost`.
    pub fn find(
        &mut self,
        event: &Envelope,
        record: &ChangeRecord,
        deleted_by: Option<&ChangeRecord>,
        cost: &mut usize,
    ) -> Read<Option<Link>> {
        let write = self.version(event, record);
        if Links::may_have(&write) {
            *cost += LINK_COST;
            if let Some(link) = retained(self.links.of(&write))?.flatten() {
                return Ok(Some(link));
            }
        }

        let Some(deletion) = deleted_by.filter(|it| self.viewer.sees_change(it)) else {
            return Ok(None);
        };
        let ChangeRecord { key, revision, .. } = deletion;
        if let Some(known) = self.of_deletions.get(revision) {
            return Ok(known.clone());
        }

        *cost += LINK_COST;
        let link = retained(self.links.at(key, *revision))?.flatten();
        self.of_deletions.insert(*revision, link.clone());
        Ok(link)
    }

    /// With the author that a mirror learned later.
    pub fn version(&mut self, event: &Envelope, record: &ChangeRecord) -> Version {
        let known = self.event.take().filter(|it| it.last == event.last);
        let event = known
            .unwrap_or_else(|| Arc::new(stored_history::join_author(self.store, event.clone())));
        self.event = Some(event.clone());
        Version {
            event,
            record: record.clone(),
        }
    }
}

impl Audience for Viewer {
    fn reads(&self, key: &Key, revision: u64) -> bool {
        self.sees_at(key, revision)
    }

    fn author(&self, change: &Version) -> Actor {
        let event = &change.event;
        event_json::actor(&Viewer::author(self, event.last, &event.actor))
    }
}

/// Of a manager that the viewer may not read, it has only the name.
pub fn managed_by(link: &Link, viewer: &Viewer) -> ManagedBy {
    report::managed_by(link, viewer)
}

/// Whether a sync in the chain had this commit or version. The chain ends at a manager that the viewer may not read, as it does in
/// [`managed_by`], so that a search cannot be used to test guesses of a revision.
pub(crate) fn has_synced(link: &Link, revision: &str, viewer: &Viewer) -> bool {
    let readable = link.chain().take_while(|link| {
        let manager = link.manager.as_ref();
        manager.is_some_and(|it| viewer.sees_at(&it.key, it.revision))
    });
    let mut sources = readable.flat_map(|link| &link.sources);
    sources.any(|source| source.has_revision(revision))
}
