//! A change as a watch or a list showed it, and the request that explains it.

use eventstore::{Actor, Certainty, Digest, Envelope, Intent, Key, Mirrored, Text, Time};
use serde_json::Value;
use types::json::entries;

use crate::mirror::order::HOLD_MS;
use crate::source::stub_version;

/// How long after the response a change may arrive.
pub const DELAY_MS: i64 = 2_000;
const COMPARED_METADATA: [&str; 5] = [
    "annotations",
    "finalizers",
    "labels",
    "ownerReferences",
    "uid",
];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Action {
    Create,
    #[default]
    Update,
    Status,
    Delete,
    /// The removal of an object that was terminating.
    Finalize,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Timing {
    #[default]
    Prompt,
    /// In the backlog of a watch.
    Late,
    /// In a list after a gap, so it may be several changes.
    Listed,
}

pub struct Observation {
    pub key: Key,
    pub version: Text,
    pub uid: Text,
    pub action: Action,
    pub is_removal: bool,
    pub timing: Timing,
    /// The earliest and the latest time. Equal ones are a prompt arrival, or the second that the source names.
    pub period: (Time, Time),
    /// Of the version before it, if they are known.
    pub old_version: Text,
    pub old_arrival: Time,
    /// Before and after, if an admission review may match.
    pub contents: [Option<Box<Content>>; 2],
}

impl Default for Observation {
    fn default() -> Self {
        Self {
            key: Key::new("", "", ""),
            version: Text::default(),
            uid: Text::default(),
            action: Action::default(),
            is_removal: false,
            timing: Timing::default(),
            period: Default::default(),
            old_version: Text::default(),
            old_arrival: Time::default(),
            contents: [None, None],
        }
    }
}

/// What is the same in an object that is being admitted and in the stored one.
#[derive(PartialEq)]
pub struct Content {
    pub api_version: Text,
    pub digest: Digest,
    pub replicas: i64,
}

#[derive(Clone)]
pub struct Explanation {
    pub author: Mirrored,
    pub verb: Text,
    pub subresource: Text,
    pub time: Time,
}

impl Content {
    pub fn of(object: &Value) -> Option<Box<Self>> {
        if object.is_null() || stub_version(object).is_some() {
            return None;
        }
        let mut fields = Value::from_iter(
            entries(object)
                .filter(|(name, _)| *name != "metadata")
                .map(|(name, value)| (name.clone(), value.clone())),
        );
        fields["metadata"] = COMPARED_METADATA
            .iter()
            .map(|it| object["metadata"][it].clone())
            .collect();
        fields.sort_all_objects();
        Some(Box::new(Self {
            api_version: super::request::short(&object["apiVersion"]),
            digest: Digest::of(&[fields.to_string().as_bytes()]),
            replicas: object["spec"]["replicas"].as_i64().unwrap_or(0),
        }))
    }
}

impl Observation {
    pub fn describe(&mut self, before: &Value, after: &Value) {
        self.contents = [before, after].map(Content::of);
    }

    /// `previous` has recorded the version before it.
    pub fn follow(&mut self, previous: &Envelope) {
        if let Actor::Mirrored(author) = &previous.actor {
            self.old_version = author.source_version.clone();
        }
        match previous.cause.facts.read().source_time {
            Some((earliest, _)) => self.period.0 = self.period.0.max(earliest).min(self.period.1),
            None if !matches!(previous.intent, Intent::Listed { .. }) => {
                self.old_arrival = previous.time.plus_ms(-HOLD_MS)
            }
            None => {}
        }
    }

    /// Its request was in progress at some time between these two.
    pub fn window(&self) -> (Time, Time) {
        let (earliest, latest) = self.period;
        match self.timing {
            Timing::Prompt => (earliest.plus_ms(-DELAY_MS), latest),
            _ if earliest == latest => (earliest, latest.plus_ms(1_000)),
            _ => (earliest.max(self.old_arrival).min(latest), latest),
        }
    }

    pub fn source_time(&self, request: Option<&Explanation>) -> Option<(Time, Time)> {
        let exact = request.filter(|it| it.author.certainty == Certainty::Exact);
        (self.timing != Timing::Prompt).then(|| exact.map_or(self.period, |it| (it.time, it.time)))
    }
}
