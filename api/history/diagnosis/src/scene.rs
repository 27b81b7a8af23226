//! The cluster at one moment or in a sandbox, as far as the caller may read it.

use std::ops::Bound;

use eventstore::{Key, Time, View};
use protocol::UnseenReason;

use crate::object::Decoded;
use crate::reader::Reader;

const MAX_LISTED: usize = 200_000;
const MAX_LISTED_IN_THE_PAST: usize = 20_000;

#[derive(Clone, Copy)]
pub struct Scene<'a> {
    pub reader: &'a Reader<'a>,
    /// The end of an event. For a sandbox, the revision that it began at.
    pub at: u64,
    pub time: Time,
    /// The objects, unless they are to be read from history.
    pub view: Option<&'a View>,
}

impl<'a> Scene<'a> {
    /// It keeps the time.
    pub(crate) fn earlier(self, at: u64) -> Self {
        if at >= self.at {
            self
        } else {
            Self {
                at,
                view: None,
                ..self
            }
        }
    }

    /// For a look at whole namespaces. What the caller may not see there is noted by that reader, and is no gap in the answer.
    pub(crate) fn read_by(self, reader: &'a Reader<'a>) -> Self {
        Self { reader, ..self }
    }

    #[must_use]
    pub fn with(self, view: &'a View) -> Self {
        Self {
            view: Some(view),
            ..self
        }
    }

    /// None if it is not known whether the object exists.
    fn lookup(self, key: &Key) -> Option<Option<Decoded>> {
        let reader = self.reader;
        let stored = match self.view {
            _ if !key.well_formed() || !reader.sees(key, self.at) => return None,
            Some(view) => view.get(key).cloned(),
            None => reader.retained(key, reader.past.object_at(key, self.at))?,
        };
        if stored.is_none() && !reader.records.is_recorded(key) {
            reader.miss(&UnseenReason::Scope, &*key.resource);
            return None;
        }
        Some(stored.map(|it| reader.decode(it)))
    }

    pub(crate) fn get(self, key: &Key) -> Option<Decoded> {
        self.lookup(key).flatten()
    }

    /// Whether the object is known not to exist.
    pub(crate) fn lacks(self, key: &Key) -> bool {
        matches!(self.lookup(key), Some(None))
    }

    /// An empty namespace stands for all.
    pub(crate) fn list(
        self,
        resource: &str,
        namespace: &str,
    ) -> impl Iterator<Item = Decoded> + use<'a> {
        self.starting_with(&Key::new(resource, namespace, ""), "")
    }

    /// The objects whose names start with that of `prefix`, and whose JSON has a text.
    pub(crate) fn starting_with(
        self,
        prefix: &Key,
        text: &str,
    ) -> impl Iterator<Item = Decoded> + use<'a> {
        let (
            Key {
                resource,
                namespace,
                name,
            },
            reader,
        ) = (prefix, self.reader);
        let limit = if self.view.is_some() {
            MAX_LISTED
        } else {
            MAX_LISTED_IN_THE_PAST
        };
        let mut found = match self.view {
            _ if !reader.sees(&Key::new(resource.clone(), namespace.clone(), ""), self.at) => {
                Vec::new()
            }
            Some(view) => {
                let rest = view.range(resource, Bound::Included((namespace.clone(), name.clone())));
                let inside = rest.take_while(|it| {
                    (namespace.is_empty() || it.key.namespace == *namespace)
                        && it.key.name.starts_with(&**name)
                });
                inside.take(limit).cloned().collect()
            }
            None => reader.past_list(prefix, self.at, limit),
        };
        if !reader.records.is_recorded(prefix) {
            reader.miss(&UnseenReason::Scope, &**resource);
        }
        if found.len() == limit {
            reader.miss(
                &UnseenReason::Limit,
                format!("more than {limit} {resource}"),
            );
        }
        // An authorizer may deny one namespace to a caller who may list them all.
        found.retain(|it| it.key.namespace == *namespace || reader.sees(&it.key, self.at));
        found.retain(|it| text.is_empty() || past::desired::contains(it, text));
        found.into_iter().map(|it| reader.decode(it))
    }

    /// The Events about an object, newest first.
    pub(crate) fn events(self, object: &Decoded) -> Vec<Decoded> {
        let prefix = object.sibling("events", &format!("{}.", object.key().name));
        let mut events =
            Vec::from_iter(self.starting_with(&prefix, &object.stored.uid().to_string()));
        events.sort_by_key(|event| std::cmp::Reverse(event.stored.revision()));
        events
    }
}
