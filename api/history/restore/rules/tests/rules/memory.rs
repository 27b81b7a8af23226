//! A history in memory, and a caller who may do everything.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};

use admission::write::{Refusal, Write};
use eventstore::{
    Actor, Cause, ChangeRecord, Command, Entry, Envelope, Event, Expectation, Facts, Folded,
    Intent, Key, Object, Position, Proposal, ProposalId, Salt, State, Time, View,
};
use past::{History, Read};
use restore_rules::Caller;
use serde_json::Value;
use types::error::StatusError;
use uuid::Uuid;

use crate::faults::Faults;

#[derive(Default)]
pub struct Memory {
    state: Mutex<State>,
    /// Each with the view after it.
    events: Mutex<Vec<(Arc<Event>, View)>>,
    pub faults: Faults,
    /// The resources whose past versions are gone.
    pub pruned: Mutex<BTreeSet<String>>,
}

pub struct Request {
    pub id: Uuid,
    pub actor: Actor,
    pub facts: Facts,
}

impl Memory {
    /// One second after the last.
    pub fn apply(
        &self,
        request: &Request,
        intent: Intent,
        expectations: Vec<Expectation>,
        command: Command,
    ) {
        let mut state = self.state.lock().unwrap();
        let index = state.view().position.index + 1;
        let facts = request.facts.clone();
        let proposal = Proposal {
            id: ProposalId {
                uuid: request.id,
                attempt: index as u32,
            },
            actor: request.actor.clone(),
            cause: Cause {
                facts: facts.into(),
                ..Cause::default()
            },
            intent,
            first_sent: index,
            salt: Salt::default(),
            expectations,
            command,
        };
        let mut applied = state.apply(
            Position { term: 1, index },
            &Entry {
                clock: Time::from_s(index as i64),
                proposals: vec![proposal],
            },
        );
        let (event, _) = applied
            .events
            .pop()
            .unwrap_or_else(|| panic!("{:?}", applied.outcomes));
        self.events
            .lock()
            .unwrap()
            .push((event, state.view().clone()));
    }

    /// Forgets what `act` has written.
    pub fn on_trial<T>(&self, act: impl FnOnce() -> T) -> T {
        let state = self.state.lock().unwrap().clone();
        let count = self.events.lock().unwrap().len();
        let result = act();

        *self.state.lock().unwrap() = state;
        self.events.lock().unwrap().truncate(count);
        result
    }

    fn check_retained(&self, key: &Key) -> Read<()> {
        if self.pruned.lock().unwrap().contains(&*key.resource) {
            let why = format!("the history of {} was pruned", key.resource);
            return Err(StatusError::new(410, "Expired", why, Value::Null));
        }
        Ok(())
    }

    fn events(&self) -> Vec<Arc<Event>> {
        self.events
            .lock()
            .unwrap()
            .iter()
            .map(|it| it.0.clone())
            .collect()
    }

    pub fn changes(&self, key: &Key, until: u64) -> Vec<Folded> {
        self.events()
            .iter()
            .flat_map(|it| &it.objects)
            .filter(|it| it.key == *key && it.revision <= until)
            .cloned()
            .collect()
    }

    pub fn view_at(&self, revision: u64) -> View {
        self.events
            .lock()
            .unwrap()
            .iter()
            .rfind(|it| it.1.revision <= revision)
            .unwrap()
            .1
            .clone()
    }
}

impl History for Memory {
    fn view(&self) -> View {
        self.state.lock().unwrap().view().clone()
    }

    fn object_at(&self, key: &Key, revision: u64) -> Read<Option<Arc<Object>>> {
        self.faults.read(format_args!("{key} at {revision}"))?;
        self.check_retained(key)?;
        Ok(self.changes(key, revision).pop().and_then(|it| it.after))
    }

    fn list_at(&self, prefix: &Key, revision: u64, limit: usize) -> Read<Vec<Arc<Object>>> {
        self.faults
            .read(format_args!("list {prefix} at {revision}"))?;
        self.check_retained(prefix)?;
        let namespace = Some(&*prefix.namespace).filter(|it| !it.is_empty());
        let view = self.view_at(revision);
        let all = view.list(&prefix.resource, namespace);
        let named = all.filter(|it| it.key.name.starts_with(&*prefix.name));
        Ok(named.take(limit).cloned().collect())
    }

    fn last_change(&self, key: &Key, revision: u64) -> Read<Option<u64>> {
        self.faults
            .read(format_args!("last change of {key} up to {revision}"))?;
        Ok(self.changes(key, revision).pop().map(|it| it.revision))
    }

    fn event_at(&self, revision: u64) -> Read<Option<Envelope>> {
        Ok(self.newest_events(None, revision..=revision, 0)?.pop())
    }

    fn oldest_event(&self, key: &Key, range: RangeInclusive<u64>) -> Read<Option<Envelope>> {
        self.faults
            .read(format_args!("oldest event of {key} in {range:?}"))?;
        let mut changes = self.changes(key, *range.end()).into_iter();
        let oldest = changes.find(|it| range.contains(&it.revision));
        oldest.map_or(Ok(None), |it| self.event_at(it.revision))
    }

    fn newest_events(
        &self,
        key: Option<&Key>,
        range: RangeInclusive<u64>,
        _: usize,
    ) -> Read<Vec<Envelope>> {
        self.faults
            .read(format_args!("events of {key:?} in {range:?}"))?;
        let has_key = |it: &Envelope| {
            key.is_none_or(|key| it.happened.changes().iter().any(|it| it.key == *key))
        };
        Ok(self
            .events()
            .iter()
            .rev()
            .map(|it| it.envelope.clone())
            .filter(|it| !range.is_empty() && it.last >= *range.start() && it.first <= *range.end())
            .filter(has_key)
            .take(3)
            .collect())
    }

    fn change(&self, record: &ChangeRecord) -> Read<Folded> {
        self.faults
            .read(format_args!("change {}", record.revision))?;
        Ok(self.changes(&record.key, record.revision).pop().unwrap())
    }

    fn accepted(&self, request: Uuid) -> Read<Option<Vec<u64>>> {
        self.faults.read(format_args!("outcomes of {request}"))?;
        Ok(None)
    }
}

#[derive(Default)]
pub struct Administrator {
    /// A resource that the caller may not read.
    pub forbidden: Option<String>,
    pub is_on_mirror: bool,
}

impl past::operation::Rights for Administrator {
    fn sees(&self, key: &Key) -> bool {
        Caller::sees(self, key)
    }
    fn may_undo_in(&self, _: &str) -> bool {
        true
    }
    fn may_undo(&self, change: &eventstore::ChangeRecord) -> bool {
        Caller::sees(self, &change.key)
    }
    fn is_mirror(&self) -> bool {
        self.is_on_mirror
    }
}

impl Caller for Administrator {
    fn is_administrator(&self) -> bool {
        true
    }
    fn sees(&self, key: &Key) -> bool {
        self.forbidden.as_deref() != Some(&*key.resource)
    }
    fn masks(&self, _: &Key) -> bool {
        false
    }
    fn may_restore_in(&self, _: &str) -> bool {
        true
    }
    fn rights(&self) -> &dyn past::operation::Rights {
        self
    }
    fn check_write(&self, _: &Write) -> Result<(), Refusal> {
        Ok(())
    }
    fn open(&self, object: &Arc<Object>) -> Option<Value> {
        Some(object.to_value())
    }
}
