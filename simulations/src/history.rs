//! Reads history as the cluster writes it and passes each event to the invariants, so a run stops at the step that violates one.
//!
//! It reads from the server that is furthest ahead, and checks by the digest that nothing read earlier has changed.

use crate::invariants::complete::Complete;
use crate::invariants::linearizable::KeyHistory;
use crate::invariants::retained::Retained;
use crate::invariants::{HistoryInvariant, Violation, history_invariants};
use crate::objects::is_selected;
use crate::workload::ClientLog;
use eventstore::{Digest, Key, Retain, View};
use eventstore_disk::Store;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::Display;

/// The number of events per read.
const PAGE: usize = 500;

pub struct HistoryChecker {
    invariants: Vec<Box<dyn HistoryInvariant>>,
    pub complete: Complete,
    pub retained: Retained,
    /// The revision of the last event read.
    reached: u64,
    /// The revision and digest of the last event read that cannot expire.
    anchor: Option<(u64, Digest)>,
    /// Every change of every object, including those that have since been pruned.
    histories: BTreeMap<Key, KeyHistory>,
    /// The changes as a client with a label selector sees them: an object exists while it matches.
    pub selected: BTreeMap<Key, KeyHistory>,
}

impl HistoryChecker {
    /// `retention_flag` is the servers' `--history-retention`.
    pub fn new(retention_flag: Retain) -> Self {
        Self {
            invariants: history_invariants(),
            complete: Complete::default(),
            retained: Retained::new(retention_flag),
            reached: 0,
            anchor: None,
            histories: BTreeMap::new(),
            selected: BTreeMap::new(),
        }
    }

    /// Checks the new events up to the view's revision, and the writes among them that were acknowledged to clients.
    pub fn read(
        &mut self,
        store: &Store,
        view: &View,
        client_log: &ClientLog,
    ) -> Result<(), Violation> {
        if self.events(store, view.revision)? {
            let mut client_log = client_log.lock();
            client_log.acknowledged.check(
                view.revision,
                object_at(store, view),
                counter_value(view),
            )?;
        }
        Ok(())
    }

    /// All changes of an object read so far. Fails if the versions that the store retains differ from them.
    pub fn key_history(&self, store: &Store, key: &Key) -> Result<KeyHistory, Violation> {
        let key_history = self.histories.get(key).cloned().unwrap_or_default();
        let retained = store.history(key, None, usize::MAX);
        let retained = retained
            .map_err(|error| unreadable(&error))?
            .into_iter()
            .rev();
        let retained: KeyHistory = retained
            .map(|version| (version.revision, version.after.is_some()))
            .collect();
        let horizon = store.view().retention.horizon_of(&key.resource);
        let later = key_history
            .iter()
            .filter(|(revision, _)| *revision >= horizon);
        if !later.eq(&retained) {
            let detail = format!(
                "{key} had the versions {key_history:?}, but the store has {retained:?} from revision {horizon} on"
            );
            return Err(Violation::new("readable history", detail));
        }
        Ok(key_history)
    }

    /// The final check of every acknowledged write that is still retained. Pruned writes were checked during the run.
    pub fn check(
        &mut self,
        store: &Store,
        view: &View,
        client_log: &ClientLog,
    ) -> Result<(), Violation> {
        self.events(store, view.revision)?;
        let mut client_log = client_log.lock();
        let retention = store.view().retention;
        client_log
            .acknowledged
            .writes
            .retain(|write| write.revision >= retention.horizon_of(&write.key.resource));
        client_log
            .acknowledged
            .check_all(object_at(store, view), counter_value(view))
    }

    /// Passes the events up to `upto` to the invariants. Returns false if this server is behind one that was read earlier.
    fn events(&mut self, store: &Store, upto: u64) -> Result<bool, Violation> {
        if upto < self.reached {
            return Ok(false);
        }
        let retention = store.view().retention;
        if let Some((reached, digest)) = self.anchor {
            let reread = store.events(reached..=reached, 1);
            let reread = reread.map_err(|error| unreadable(&error))?.pop();
            let now = reread.map(|event| event.digest);
            if now != Some(digest) {
                let detail =
                    format!("at revision {reached} the digest was {digest}, now it is {now:?}");
                return Err(Violation::new("equal digests", detail));
            }
        }
        loop {
            let after = self.reached;
            if after >= upto {
                return Ok(true);
            }
            let events = store
                .events(after + 1..=upto, PAGE)
                .map_err(|error| unreadable(&error))?;
            if events.is_empty() {
                return Ok(true);
            }
            for event in &events {
                let first = event.envelope.first;
                for invariant in &mut self.invariants {
                    // `complete` checks that nothing else was in this gap.
                    if self.reached + 1 < first && first <= retention.renewals_horizon() {
                        invariant.expired(first - 1);
                    }
                    invariant.event(event)?;
                }
                self.complete.record(event)?;
                self.retained.event(event)?;
                for folded in &event.objects {
                    let key_history = self.histories.entry(folded.key.clone()).or_default();
                    key_history.push((folded.revision, folded.after.is_some()));
                    let matches = folded.after.as_deref().is_some_and(is_selected);
                    if matches || folded.before.as_deref().is_some_and(is_selected) {
                        let selected = self.selected.entry(folded.key.clone()).or_default();
                        selected.push((folded.revision, matches));
                    }
                }
                self.reached = event.revision();
                if !event.envelope.is_renewal() {
                    self.anchor = Some((self.reached, event.digest));
                }
            }
        }
    }
}

fn unreadable(error: &dyn Display) -> Violation {
    Violation::new("readable history", error.to_string())
}

/// Returns a lookup of an object's bytes at a revision.
fn object_at(store: &Store, view: &View) -> impl Fn(&Key, u64) -> Result<Option<Vec<u8>>, String> {
    move |key, revision| {
        let object = store
            .object_at(key, revision.min(view.revision))
            .map_err(|error| error.to_string())?;
        Ok(object.map(|object| object.bytes.to_vec()))
    }
}

/// Returns a lookup of a counter's current value.
fn counter_value(view: &View) -> impl Fn(&Key) -> Option<u64> {
    move |key| {
        let value = view.get(key)?.to_value();
        value["data"]
            .get("value")
            .and_then(Value::as_str)?
            .parse()
            .ok()
    }
}
