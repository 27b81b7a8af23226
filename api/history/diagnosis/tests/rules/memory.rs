//! A history in memory, and a sandbox without controllers.

use std::ops::RangeInclusive;
use std::sync::Arc;

use diagnosis::{Records, Refusal, Replacement, Sandbox};
use eventstore::{
    Actor, Cause, Change, ChangeRecord, Command, Entry, Envelope, Event, Facts, Folded, Intent,
    Key, Mutation, Object, Outcomes, Position, Proposal, ProposalId, Salt, State, Time, View,
};
use gitops::Links;
use kinds::catalog::Catalog;
use past::operation::Rights;
use past::{History, Read, Version};
use protocol::LogEvent;
use serde_json::Value;
use types::json::entries;
use uuid::Uuid;

pub struct Memory {
    pub catalog: Arc<Catalog>,
    pub state: State,
    /// Each with the view after it.
    pub events: Vec<(Arc<Event>, View)>,
    pub certificate_end: Option<Time>,
    pub hidden: Vec<String>,
    /// The caller has rights only in namespaces, and none to the values of Secrets.
    pub is_member: bool,
    pub is_mirror: bool,
}

pub fn apply(
    state: &mut State,
    clock: Time,
    actor: Actor,
    (intent, facts): (Intent, Facts),
    command: Command,
) -> Option<Arc<Event>> {
    let index = state.view().position.index + 1;
    let proposal = Proposal {
        id: ProposalId {
            uuid: Uuid::from_u128(index.into()),
            attempt: 0,
        },
        actor,
        cause: Cause {
            facts: facts.into(),
            ..Cause::default()
        },
        intent,
        first_sent: index,
        salt: Salt::default(),
        expectations: Vec::new(),
        command,
    };
    let entry = Entry {
        clock,
        proposals: vec![proposal],
    };
    let mut applied = state.apply(Position { term: 1, index }, &entry);
    applied.events.pop().map(|(event, _)| event)
}

impl Memory {
    fn envelopes(&self) -> impl DoubleEndedIterator<Item = &Envelope> {
        self.events.iter().map(|(event, _)| &event.envelope)
    }
}

/// A copy of the events, each with the view after it.
struct Log(Vec<(Arc<Event>, View)>);

impl Log {
    fn view_at(&self, revision: u64) -> Option<&View> {
        let mut views = self.0.iter().map(|(_, view)| view);
        views.rfind(|view| view.revision <= revision)
    }

    /// Those of the range that changed the key, or all, oldest first.
    fn events(&self, key: Option<&Key>, range: RangeInclusive<u64>) -> Vec<&Envelope> {
        let is_in_range = |it: &&Envelope| it.last >= *range.start() && it.first <= *range.end();
        let has_key = |it: &&Envelope| {
            key.is_none_or(|key| it.happened.changes().iter().any(|it| it.key == *key))
        };
        let envelopes = self.0.iter().map(|(event, _)| &event.envelope);
        envelopes.filter(is_in_range).filter(has_key).collect()
    }

    fn changes(&self) -> impl DoubleEndedIterator<Item = &Folded> {
        self.0.iter().flat_map(|(event, _)| &event.objects)
    }
}

impl History for Log {
    fn view(&self) -> View {
        self.view_at(u64::MAX).unwrap().clone()
    }

    fn object_at(&self, key: &Key, at: u64) -> Read<Option<Arc<Object>>> {
        Ok(self.view_at(at).and_then(|view| view.get(key).cloned()))
    }

    fn list_at(&self, prefix: &Key, at: u64, limit: usize) -> Read<Vec<Arc<Object>>> {
        let namespace = Some(&*prefix.namespace).filter(|it| !it.is_empty());
        let all = self
            .view_at(at)
            .into_iter()
            .flat_map(|view| view.list(&prefix.resource, namespace));
        let named = all.filter(|it| it.key.name.starts_with(&*prefix.name));
        Ok(named.take(limit).cloned().collect())
    }

    fn last_change(&self, key: &Key, at: u64) -> Read<Option<u64>> {
        let last = self
            .changes()
            .rfind(|it| it.key == *key && it.revision <= at);
        Ok(last.map(|it| it.revision))
    }

    fn event_at(&self, revision: u64) -> Read<Option<Envelope>> {
        Ok(self.events(None, revision..=revision).pop().cloned())
    }

    fn oldest_event(&self, key: &Key, range: RangeInclusive<u64>) -> Read<Option<Envelope>> {
        Ok(self.events(Some(key), range).first().copied().cloned())
    }

    fn newest_events(
        &self,
        key: Option<&Key>,
        range: RangeInclusive<u64>,
        _: usize,
    ) -> Read<Vec<Envelope>> {
        let events = self.events(key, range).into_iter();
        Ok(events.rev().take(3).cloned().collect())
    }

    fn change(&self, record: &ChangeRecord) -> Read<Folded> {
        let change = self.changes().find(|it| it.revision == record.revision);
        Ok(change.unwrap().clone())
    }

    fn accepted(&self, _: Uuid) -> Read<Option<Vec<u64>>> {
        Ok(None)
    }
}

impl Rights for Memory {
    fn sees(&self, key: &Key) -> bool {
        let is_outside = self.is_member && past::namespace_of(key).is_empty();
        !is_outside && !self.hidden.iter().any(|it| key.resource == *it)
    }

    fn may_undo_in(&self, namespace: &str) -> bool {
        !self.is_member || !namespace.is_empty()
    }

    fn may_undo(&self, change: &ChangeRecord) -> bool {
        Rights::sees(self, &change.key) && !(self.is_member && change.key.resource == "secrets")
    }

    fn is_mirror(&self) -> bool {
        self.is_mirror
    }
}

impl Records for Memory {
    fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    fn past(&self) -> past::Reader {
        past::Reader::new(Arc::new(Log(self.events.clone())))
    }

    fn links(&self) -> Links {
        Links::new(&self.past())
    }

    fn revision_at(&self, time: Time) -> u64 {
        self.envelopes()
            .rfind(|it| it.time <= time)
            .map_or(0, |it| it.last)
    }

    fn requested_by(&self, _: &Version) -> Read<Option<Envelope>> {
        Ok(None)
    }

    fn lost_session(&self, _: &str, _: u64) -> Read<Option<Envelope>> {
        Ok(None)
    }

    fn denials(&self, account: &Key) -> Option<Key> {
        Some(Key::new(
            "~access",
            account.namespace.clone(),
            account.name.clone(),
        ))
    }

    fn wait(&self, _: &Key) -> Option<String> {
        None
    }

    fn is_recorded(&self, _: &Key) -> bool {
        true
    }

    fn sees(&self, key: &Key) -> bool {
        Rights::sees(self, key)
    }

    fn is_administrator(&self) -> bool {
        !self.is_member
    }

    fn rights(&self) -> &dyn Rights {
        self
    }

    fn masked(&self, change: &Folded) -> (Value, Value) {
        let value = |side: &Option<Arc<Object>>| side.as_ref().map_or_default(|it| it.to_value());
        (value(&change.before), value(&change.after))
    }

    fn secret_keys(&self, secret: &Arc<Object>) -> Option<Vec<String>> {
        Some(
            entries(&secret.to_value()["data"])
                .map(|(key, _)| key.clone())
                .collect(),
        )
    }

    fn certificate_end(&self, _: &Arc<Object>) -> Option<Time> {
        self.certificate_end
    }

    fn describe(&self, event: &Envelope) -> LogEvent {
        let mut described = LogEvent {
            revision: event.last,
            ..LogEvent::default()
        };
        if let Actor::User { user, .. } = &event.actor {
            described.actor.name = user.to_string();
        }
        described
    }

    fn is_out_of_time(&self) -> bool {
        false
    }
}

pub struct Copy(pub View);

impl Sandbox for Copy {
    fn fork(&self) -> Box<dyn Sandbox> {
        Box::new(Self(self.0.clone()))
    }

    fn advance(&mut self, objects: &[Replacement], _: &[Key]) -> bool {
        let mut state = State::restore(self.0.clone(), [], [], [], Outcomes::default());
        for (key, object) in objects {
            let what = object
                .as_ref()
                .map_or(Mutation::Remove, |it| Mutation::Create {
                    body: it.body(),
                    uid: it.uid(),
                });
            let command = Command::Objects(vec![Change {
                key: key.clone(),
                what,
            }]);
            let actor = Actor::Server {
                name: "sandbox".into(),
            };
            apply(
                &mut state,
                self.0.time(),
                actor,
                (Intent::Update, Facts::default()),
                command,
            );
        }
        self.0 = state.view().clone();
        true
    }

    fn state(&self) -> View {
        self.0.clone()
    }

    fn refusals(&self) -> Vec<Refusal> {
        Vec::new()
    }
}
