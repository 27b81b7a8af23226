//! Decodes and caches what one answer reads of history, and notes what it could not see. A read that fails gives nothing, and fails the answer at its end.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use eventstore::{Key, Object};
use gitops::Links;
use past::operation::{Operation, Operations};
use past::{Bounds, Cut, Read, Version};
use protocol::{Unseen, UnseenReason};
use types::error::StatusError;

use crate::object::Decoded;
use crate::records::Records;
use crate::resources::PODS;
use crate::selections::Selections;

/// Of one object in one search.
const MAX_CHANGES: usize = 2_000;
/// The cache starts again at this size of the stored objects.
const MAX_CACHED_BYTES: usize = 16 << 20;
const MAX_UNSEEN: usize = 20;

pub struct Reader<'a> {
    pub(crate) records: &'a dyn Records,
    pub(crate) past: past::Reader,
    unseen: RefCell<BTreeSet<(String, String)>>,
    failure: RefCell<Option<StatusError>>,
    cache: RefCell<Cache>,
    links: OnceCell<Links>,
    operations: OnceCell<Operations>,
    /// By the operation's id.
    writes: RefCell<BTreeMap<u128, Arc<[Version]>>>,
    pub(crate) policies: RefCell<crate::policies::Indexes>,
    pub(crate) selections: Selections,
}

#[derive(Default)]
struct Cache {
    objects: BTreeMap<u64, Decoded>,
    lists: BTreeMap<(Key, u64), Vec<Arc<Object>>>,
    bytes: usize,
}

impl Cache {
    fn charge(&mut self, bytes: usize) {
        if self.bytes > MAX_CACHED_BYTES {
            *self = Self::default();
        }
        self.bytes += bytes;
    }
}

impl<'a> Reader<'a> {
    pub fn new(records: &'a dyn Records) -> Self {
        let past = records.past();
        let versions = past.bounds().versions.min(MAX_CHANGES);
        Self {
            records,
            past: past.with_bounds(Bounds { versions }),
            unseen: RefCell::default(),
            failure: RefCell::default(),
            cache: RefCell::default(),
            links: OnceCell::new(),
            operations: OnceCell::new(),
            writes: RefCell::default(),
            policies: RefCell::default(),
            selections: Selections::default(),
        }
    }

    /// What was left out since the last call.
    pub fn take_unseen(&self) -> Read<Vec<Unseen>> {
        for cut in self.past.take_cuts() {
            match cut {
                Cut::EarlierVersions(key) => {
                    self.miss(&UnseenReason::Limit, format!("earlier changes of {key}"));
                }
                Cut::PreviousOwner(resource) => self.miss(&UnseenReason::Rights, &*resource),
            }
        }

        let unseen = self.unseen.take().into_iter().map(|(reason, what)| Unseen {
            reason: reason.as_str().into(),
            what,
        });
        self.failure
            .take()
            .map_or_else(|| Ok(unseen.collect()), Err)
    }

    /// Takes over the failed read of a reader whose gaps do not count.
    pub(crate) fn take_failure_of(&self, other: &Self) {
        if let Some(error) = other.failure.take() {
            *self.failure.borrow_mut() = Some(error);
        }
    }

    pub(crate) fn miss(&self, reason: &UnseenReason, what: impl Into<String>) {
        let mut unseen = self.unseen.borrow_mut();
        let what = if unseen.len() < MAX_UNSEEN {
            what.into()
        } else {
            "other objects".to_owned()
        };
        unseen.insert((reason.to_string(), what));
    }

    /// What the search for a link cuts only withholds that link, so it is no gap in the answer.
    pub(crate) fn links(&self) -> &Links {
        self.links.get_or_init(|| self.records.links())
    }

    /// As with a link, what its search cuts is no gap in the answer.
    pub(crate) fn operation(&self, write: &Version) -> Option<Operation> {
        let new = || Operations::new(&self.past.renewed());
        let found = self.operations.get_or_init(new).of(write, self.links());
        self.retained(&write.record.key, found)
    }

    /// Oldest first, also those that the caller may not see. None without an id, or if they cannot be read.
    pub(crate) fn writes(&self, operation: &Operation) -> Option<Arc<[Version]>> {
        let id = operation.id()?.as_u128();
        if let Some(known) = self.writes.borrow().get(&id) {
            return Some(known.clone());
        }

        let writes: Arc<[Version]> = match operation.writes(&self.past.renewed()) {
            Err(error) if error.code == past::too_much_history().code => {
                self.miss(&UnseenReason::Limit, "the other writes of an operation");
                return None;
            }
            read => self.retained(&Key::new(PODS, "", ""), read)?.into(),
        };
        self.writes.borrow_mut().insert(id, writes.clone());
        Some(writes)
    }

    pub(crate) fn has_time(&self) -> bool {
        let is_late = self.records.is_out_of_time();
        if is_late {
            self.miss(&UnseenReason::Limit, "what was left when the time ran out");
        }
        !is_late
    }

    /// Like `sees`, but missing rights are not noted.
    pub(crate) fn may_see(&self, key: &Key, at: u64) -> bool {
        self.records.sees(key) && self.past.reaches(key, at)
    }

    pub(crate) fn sees(&self, key: &Key, at: u64) -> bool {
        let sees = self.may_see(key, at);
        if !sees {
            self.miss(&UnseenReason::Rights, &*key.resource);
        }
        sees
    }

    pub(crate) fn retained<T>(&self, key: &Key, read: Read<T>) -> Option<T> {
        match read {
            Ok(value) => return Some(value),
            Err(error) if error.code == 410 => self.miss_pruned(key),
            Err(error) if error.code == 413 => {
                self.miss(&UnseenReason::Limit, format!("more {}", key.resource))
            }
            Err(error) => *self.failure.borrow_mut() = Some(error),
        }
        None
    }

    pub(crate) fn miss_pruned(&self, key: &Key) {
        self.miss(
            &UnseenReason::Pruned,
            format!(
                "changes before revision {}",
                self.past.horizon(&key.resource)
            ),
        );
    }

    pub(crate) fn decode(&self, stored: Arc<Object>) -> Decoded {
        let mut cache = self.cache.borrow_mut();
        // Sandboxes give one revision to different objects.
        let is_same = |it: &&Decoded| Arc::ptr_eq(&it.stored, &stored) || it.stored == stored;
        if let Some(known) = cache.objects.get(&stored.revision()).filter(is_same) {
            return known.clone();
        }
        cache.charge(stored.bytes.len());
        let decoded = self.decode_anew(stored);
        cache
            .objects
            .insert(decoded.stored.revision(), decoded.clone());
        decoded
    }

    pub(crate) fn past_list(&self, prefix: &Key, at: u64, limit: usize) -> Vec<Arc<Object>> {
        let (mut cache, place) = (self.cache.borrow_mut(), (prefix.clone(), at));
        if let Some(known) = cache.lists.get(&place) {
            return known.clone();
        }
        let Some(listed) = self.retained(prefix, self.past.list_at(prefix, at, limit)) else {
            return Vec::new();
        };
        cache.charge(listed.iter().map(|it| it.bytes.len()).sum());
        cache.lists.insert(place, listed.clone());
        listed
    }

    /// The changes of a key above the revision `after` and up to `to`, newest first.
    pub(crate) fn changes<'s>(
        &'s self,
        key: &'s Key,
        after: u64,
        to: u64,
    ) -> impl Iterator<Item = Version> + 's {
        let is_empty = (after + 1).max(self.past.horizon(&key.resource)) > to;
        let may_read = !is_empty && (key.hidden() || self.sees(key, to));
        let mut walk = self.past.indexed_changes(key, after, to);
        std::iter::from_fn(move || {
            if !may_read || !self.has_time() {
                return None;
            }
            self.retained(key, walk.next()?)
        })
    }

    pub(crate) fn creation(&self, object: &Decoded, at: u64) -> Option<Version> {
        self.changes(object.key(), 0, at)
            .find(|it| it.record.before == 0)
    }

    /// The oldest retained change of a key, unless it is above `to`. It takes one read, however many changes follow.
    pub(crate) fn first_change(&self, key: &Key, to: u64) -> Option<Version> {
        if !self.may_see(key, to) {
            return None;
        }

        let first = self.retained(key, self.past.first_change(key, 0))?;
        first.filter(|it| it.record.revision <= to)
    }

    /// The start of the deletion of an object that is terminating or gone.
    pub(crate) fn deletion(&self, key: &Key, at: u64) -> Option<Version> {
        self.changes(key, 0, at)
            .take_while(|it| !it.is_alive())
            .last()
    }

    /// The object as a change left it.
    pub(crate) fn after(&self, version: &Version) -> Option<Decoded> {
        let change = self.retained(&version.record.key, self.past.change(&version.record))?;
        change.after.map(|it| self.decode_anew(it))
    }

    fn decode_anew(&self, stored: Arc<Object>) -> Decoded {
        let catalog = self.records.catalog();
        let has_spec_generation =
            crate::resources::has_spec_generation(catalog, &stored.key.resource);
        Decoded::new(stored, has_spec_generation)
    }
}
