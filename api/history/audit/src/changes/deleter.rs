//! Finds the user behind a deletion that a controller or an agent carried out: who deleted the object's namespace or owner, or who asked
//! for the deletion that it completed.
//!
//! It reads the owner's history and not the event's cause, which is only the change that woke the controller and may be anyone's.

use eventstore::{Actor, ChangeRecord, Envelope, Intent, Key, Text, Time};
use eventstore_disk::Verb;
use eventstore_disk::{ReadError, Store};
use kinds::catalog::Catalog;
use seams::Order;
use std::collections::BTreeMap;

/// The longest chain of owners that is followed.
const MAX_OWNERS: usize = 16;
/// An object's versions are searched in at most this many batches.
const MAX_BATCHES: usize = 256;
const BATCH_BYTES: usize = 8 << 10;

/// The change that started an object's deletion.
#[derive(Clone)]
pub struct Deletion {
    /// The event's revision.
    pub revision: u64,
    pub time: Time,
    pub actor: Actor,
    pub credential: Option<Text>,
    intent: Intent,
    pub record: ChangeRecord,
}

/// Lives for one page, which bounds its cache.
pub struct Deleters<'a> {
    store: &'a Store,
    catalog: &'a Catalog,
    cache: BTreeMap<Key, Deletion>,
}

impl<'a> Deleters<'a> {
    pub fn new(store: &'a Store, catalog: &'a Catalog) -> Self {
        Self {
            store,
            catalog,
            cache: BTreeMap::new(),
        }
    }

    /// The user's deletion that led to this one, if it is retained. Adds the bytes that it reads to `cost`.
    pub fn find(
        &mut self,
        event: &Envelope,
        record: &ChangeRecord,
        cost: &mut usize,
    ) -> Result<Option<Deletion>, ReadError> {
        if event.actor.is_user() {
            return Ok(None);
        }
        let mut step = self.previous(&event.intent, record, cost)?;
        for _ in 0..MAX_OWNERS {
            match step {
                Some(deletion) if !deletion.actor.is_user() => {
                    step = self.previous(&deletion.intent, &deletion.record, cost)?;
                }
                found => return Ok(found),
            }
        }
        Ok(None)
    }

    /// The deletion that directly led to this change.
    pub fn previous(
        &mut self,
        intent: &Intent,
        record: &ChangeRecord,
        cost: &mut usize,
    ) -> Result<Option<Deletion>, ReadError> {
        let key = match intent {
            Intent::Collect { owner } => self.owner_key(owner, &record.key),
            _ if record.hash.is_none() && record.deletion.is_some() => Some(record.key.clone()),
            _ => None,
        };
        let Some(key) = key else {
            return Ok(None);
        };
        // A deletion between this object's last two versions is the one that it went with.
        let between = record.before..record.revision;
        let cached = self.cache.get(&key);
        if let Some(cached) = cached.filter(|cached| between.contains(&cached.record.revision)) {
            return Ok(Some(cached.clone()));
        }
        let found = self.last_deletion(&key, record.revision - 1, cost)?;
        // An earlier deletion was that of another object with the owner's name.
        let calendar = &self.store.view().settings.calendar;
        let found = found.filter(|deletion| {
            let earlier = calendar.until(deletion.revision);
            deletion.time >= earlier.rewind(record.created, deletion.time)
        });
        self.cache.extend(found.clone().map(|found| (key, found)));
        Ok(found)
    }

    /// `owner` is `ReplicaSet/web-1` or `namespaces/shop`.
    fn owner_key(&self, owner: &str, dependent: &Key) -> Option<Key> {
        let (word, name) = owner.split_once('/')?;
        let kind = self.catalog.by_word(word)?;
        let namespace = if kind.namespaced {
            dependent.namespace.as_str()
        } else {
            ""
        };
        Some(Key::new(kind.resource(), namespace, name))
    }

    /// The start of the object's last deletion up to revision `to`.
    pub fn last_deletion(
        &self,
        key: &Key,
        mut to: u64,
        cost: &mut usize,
    ) -> Result<Option<Deletion>, ReadError> {
        let store = self.store;
        let from = store.view().retention.horizon_of(&key.resource).max(1);
        let mut start = None;
        for _ in 0..MAX_BATCHES {
            let batch = store.scan_events(Some(key), from..=to, Order::Descending, BATCH_BYTES)?;
            *cost += batch.bytes;
            for event in batch.events.iter().map(|event| &event.envelope) {
                let records = event.happened.changes().iter().rev();
                for record in records.filter(|one| one.key == *key && one.revision <= to) {
                    let is_live = record.hash.is_some() && record.deletion.is_none();
                    if is_live && start.is_some() {
                        return Ok(start);
                    }
                    if Verb::of(event, Some(record)) == Verb::Delete {
                        start = Some(Deletion {
                            revision: event.last,
                            time: event.time,
                            actor: event.actor.clone(),
                            credential: event.cause.facts.read().credential,
                            intent: event.intent.clone(),
                            record: record.clone(),
                        });
                    }
                }
            }
            match batch.events.last() {
                Some(oldest) => to = oldest.envelope.first - 1,
                None => return Ok(start),
            }
        }
        Ok(None)
    }
}
