//! The cursors of one lane that have seen everything, indexed by topic, so that a change costs only the watches that it may match.
//!
//! A waiting cursor does not move. When it is woken, it learns up to which revision nothing concerned it, and skips there.

use eventstore::{AnyLabel, Folded, LabelId, StoredLabels, Text};
use std::collections::{BTreeMap, BTreeSet};
use std::task::Waker;

/// The most selective condition of a watch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    All,
    Namespace(Text),
    Node(Text),
    Name(Text),
    /// Namespace and name. Every namespace has some objects of the same name.
    Object(Text, Text),
    /// Each of these labels, as `Label`.
    Labels(Option<Text>, AnyLabel),
    /// In one namespace, or in all. It sorts last.
    Label(Option<Text>, LabelId),
}

impl Topic {
    /// What a cursor with this topic waits for.
    fn parts(&self) -> Vec<Self> {
        match self {
            Self::Labels(namespace, ids) => ids
                .iter()
                .chain([&LabelId::MANY])
                .map(|it| Self::Label(namespace.clone(), *it))
                .collect(),
            other => vec![other.clone()],
        }
    }

    fn of_labels(change: &Folded) -> impl Iterator<Item = Self> {
        let [before, after] =
            [&change.before, &change.after].map(|it| it.as_deref().map(StoredLabels::of));
        let ids = before
            .filter(|_| before != after)
            .into_iter()
            .chain(after)
            .flat_map(StoredLabels::ids)
            .flat_map(|it| [it, it.without_value()]);
        ids.flat_map(|id| [None, Some(change.key.namespace.clone())].map(|it| Self::Label(it, id)))
    }

    /// The other topics that a change belongs to.
    fn of(change: &Folded) -> impl Iterator<Item = Self> {
        let (namespace, name) = (&change.key.namespace, &change.key.name);
        let versions = change.before.iter().chain(&change.after);
        versions
            .map(|object| Self::Node(object.node.clone()))
            .chain([
                Self::All,
                Self::Namespace(namespace.clone()),
                Self::Name(name.clone()),
                Self::Object(namespace.clone(), name.clone()),
            ])
    }
}

enum State {
    Waiting(Option<Waker>),
    /// Its topic had no change up to this revision.
    Woken(u64),
}

/// By cursor id.
#[derive(Default)]
pub(super) struct Waiters {
    states: BTreeMap<u64, State>,
    waiting: BTreeMap<Topic, BTreeSet<u64>>,
}

impl Waiters {
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// The revision up to which a cursor has nothing to read, if `last` is the newest.
    pub fn quiet_until(&self, cursor: u64, last: u64) -> u64 {
        match self.states.get(&cursor) {
            Some(State::Waiting(_)) => last,
            Some(State::Woken(revision)) => *revision,
            None => 0,
        }
    }

    /// Without a waker, an earlier one stays.
    pub fn wait(&mut self, cursor: u64, topic: &Topic, waker: Option<&Waker>) {
        match self.states.entry(cursor).or_insert(State::Woken(0)) {
            State::Waiting(known) => *known = waker.cloned().or(known.take()),
            state => {
                *state = State::Waiting(waker.cloned());
                for part in topic.parts() {
                    self.waiting.entry(part).or_default().insert(cursor);
                }
            }
        }
    }

    /// Ends the wait of the cursors that a change may concern, and adds their wakers to `due`.
    pub fn wake_for(&mut self, change: &Folded, quiet_until: u64, due: &mut Vec<Waker>) {
        Topic::of(change).for_each(|it| self.wake(&it, quiet_until, due));
        if let Some((Topic::Label(..), _)) = self.waiting.last_key_value() {
            Topic::of_labels(change).for_each(|it| self.wake(&it, quiet_until, due));
        }
    }

    /// A cursor that another part of its topic has woken keeps that earlier revision.
    fn wake(&mut self, topic: &Topic, quiet_until: u64, due: &mut Vec<Waker>) {
        for cursor in self.waiting.remove(topic).unwrap_or_default() {
            if let Some(state) = self.states.get_mut(&cursor)
                && let State::Waiting(waker) = state
            {
                due.extend(waker.take());
                *state = State::Woken(quiet_until);
            }
        }
    }

    pub fn wake_all(&mut self, quiet_until: u64, due: &mut Vec<Waker>) {
        while let Some(topic) = self.waiting.keys().next().cloned() {
            self.wake(&topic, quiet_until, due);
        }
    }

    pub fn remove(&mut self, cursor: u64, topic: &Topic) {
        self.states.remove(&cursor);
        for topic in &topic.parts() {
            if let Some(cursors) = self.waiting.get_mut(topic)
                && cursors.remove(&cursor)
                && cursors.is_empty()
            {
                self.waiting.remove(topic);
            }
        }
    }
}
