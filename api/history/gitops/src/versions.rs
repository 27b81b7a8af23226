//! Reads the versions of managers, and keeps the parsed ones, because the writes of one sync all need the same few.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

use eventstore::{Actor, Key};
use past::{Read, Reader, Version};

use crate::adapter::Lookup;
use crate::manager::Manager;

/// The cache starts again when it has this many versions.
const MAX_CACHED: usize = 512;
/// The versions of a manager by which a mirror's order may differ from its source's.
const MAX_REORDERED: usize = 64;

pub(crate) struct Versions {
    pub reader: Reader,
    /// By key and revision.
    cache: RefCell<BTreeMap<(Key, u64), Cached>>,
}

struct Cached {
    manager: Arc<Manager>,
    /// The newest revision at which it is known to be the current version.
    until: u64,
}

impl Versions {
    pub fn new(reader: Reader) -> Self {
        Self {
            reader,
            cache: RefCell::default(),
        }
    }

    /// Fails if that history is gone.
    pub fn at(&self, key: &Key, revision: u64) -> Read<Option<Arc<Manager>>> {
        let mut cache = self.cache.borrow_mut();
        let range = (key.clone(), 0)..=(key.clone(), revision);
        if let Some((_, cached)) = cache.range(range).next_back()
            && cached.until >= revision
        {
            return Ok(Some(cached.manager.clone()));
        }

        let Some(object) = self.reader.object_at(key, revision)? else {
            return Ok(None);
        };
        let place = (key.clone(), object.revision());
        if let Some(cached) = cache.get_mut(&place) {
            cached.until = revision;
            return Ok(Some(cached.manager.clone()));
        }

        let Some(manager) = Manager::new(&object).map(Arc::new) else {
            return Ok(None);
        };
        if cache.len() >= MAX_CACHED {
            cache.clear();
        }
        let cached = Cached {
            manager: manager.clone(),
            until: revision,
        };
        cache.insert(place, cached);
        Ok(Some(manager))
    }

    /// The manager when another object was written. A mirror watches each resource by itself, so there the source's versions give the order.
    pub fn during(&self, key: &Key, write: &Version) -> Read<Option<Arc<Manager>>> {
        let mut revision = write.event.first - 1;
        let Some(position) = source_version(write) else {
            return self.at(key, revision);
        };

        for version in self.reader.changes(key, 0, revision).take(MAX_REORDERED) {
            let version = version?;
            if source_version(&version).is_none_or(|it| it < position) {
                break;
            }
            revision = version.record.revision - 1;
        }

        for _ in 0..MAX_REORDERED {
            match self.reader.first_change(key, revision)? {
                Some(next) if source_version(&next).is_some_and(|it| it < position) => {
                    revision = next.record.revision;
                }
                _ => break,
            }
        }
        self.at(key, revision)
    }

    /// The next version of the same manager.
    pub fn next(&self, manager: &Manager) -> Read<Option<Arc<Manager>>> {
        let Some(change) = self.reader.first_change(&manager.key, manager.revision)? else {
            return Ok(None);
        };
        let next = self.at(&manager.key, change.record.revision)?;
        Ok(next.filter(|it| it.uid() == manager.uid()))
    }

    /// Lets an adapter look up other objects at a revision. One whose history was pruned counts as absent, and a failed read is an error.
    pub fn with_lookup<T>(&self, revision: u64, ask: impl FnOnce(Lookup) -> T) -> Read<T> {
        let failure = OnceCell::new();
        let answer = ask(&|key: &Key| match self.reader.object(key, revision) {
            Ok(object) => object.map(|it| it.to_value()),
            Err(error) => {
                failure.get_or_init(|| error);
                None
            }
        });
        failure.into_inner().map_or(Ok(answer), Err)
    }
}

fn source_version(version: &Version) -> Option<u64> {
    match &version.event.actor {
        Actor::Mirrored(author) => author.source_version.parse().ok(),
        _ => None,
    }
}
