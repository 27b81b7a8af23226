//! A state to read objects from: a view or a past revision, with some objects replaced.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use eventstore::{Key, Object, Outcomes, State, Text, View};
use types::error::StatusError;

use crate::history::Read;
use crate::reader::Reader;

/// Of one resource.
const MAX_OBJECTS: usize = 200_000;

/// None: the object is absent.
pub type Replacements = BTreeMap<Key, Option<Arc<Object>>>;
/// By resource and namespace. Every plan of a restore needs the same ones.
type Lists = BTreeMap<(Text, Option<Text>), Vec<Arc<Object>>>;

#[derive(Clone)]
pub struct Moment {
    source: Source,
    replacements: Replacements,
}

#[derive(Clone)]
enum Source {
    View(View),
    Past {
        reader: Reader,
        revision: u64,
        lists: Arc<Mutex<Lists>>,
    },
}

impl Moment {
    pub fn now(view: View) -> Self {
        Self {
            source: Source::View(view),
            replacements: Replacements::new(),
        }
    }

    /// `revision` is the end of an event.
    pub fn at(reader: &Reader, revision: u64) -> Self {
        Self {
            source: Source::Past {
                reader: reader.clone(),
                revision,
                lists: Arc::default(),
            },
            replacements: Replacements::new(),
        }
    }

    #[must_use]
    pub fn with(mut self, replacements: Replacements) -> Self {
        self.replacements.extend(replacements);
        self
    }

    pub fn revision(&self) -> u64 {
        match &self.source {
            Source::View(view) => view.revision,
            Source::Past { revision, .. } => *revision,
        }
    }

    pub fn get(&self, key: &Key) -> Read<Option<Arc<Object>>> {
        match (self.replacements.get(key), &self.source) {
            (Some(replacement), _) => Ok(replacement.clone()),
            (None, Source::View(view)) => Ok(view.get(key).cloned()),
            (
                None,
                Source::Past {
                    reader, revision, ..
                },
            ) => reader.object_at(key, *revision),
        }
    }

    /// An object that was terminating was no longer desired.
    pub fn alive(&self, key: &Key) -> Read<Option<Arc<Object>>> {
        Ok(self.get(key)?.filter(|it| !it.is_terminating()))
    }

    pub fn list(&self, resource: &str, namespace: Option<&str>) -> Read<Vec<Arc<Object>>> {
        let mut objects = match &self.source {
            Source::View(view) => Vec::from_iter(view.list(resource, namespace).cloned()),
            Source::Past {
                reader,
                revision,
                lists,
            } => {
                let mut lists = lists.lock().unwrap_or_else(PoisonError::into_inner);
                let place = (resource.into(), namespace.map(Text::from));
                if !lists.contains_key(&place) {
                    let prefix = Key::new(resource, namespace.unwrap_or_default(), "");
                    let listed = reader.unlimited_list_at(&prefix, *revision, MAX_OBJECTS + 1)?;
                    lists.insert(place.clone(), listed);
                }
                lists[&place].clone()
            }
        };
        if objects.len() > MAX_OBJECTS {
            return Err(StatusError::bad_request(format!(
                "there are more than {MAX_OBJECTS} {resource}; restore one namespace at a time"
            )));
        }
        if let Source::Past {
            reader, revision, ..
        } = &self.source
        {
            objects.retain(|it| reader.reaches(&it.key, *revision));
        }

        objects.retain(|it| !self.replacements.contains_key(&it.key));
        let replaced = self
            .replacements
            .range(Key::new(resource, namespace.unwrap_or_default(), "")..);
        let replaced = replaced.take_while(|(key, _)| {
            key.resource == resource && namespace.is_none_or(|it| key.namespace == it)
        });
        objects.extend(replaced.filter_map(|(_, object)| object.clone()));
        Ok(objects)
    }

    /// Whether only this resource's shorter retention, which Leases may have, makes it unreadable.
    pub fn has_expired(&self, resource: &str) -> bool {
        let Source::Past {
            reader, revision, ..
        } = &self.source
        else {
            return false;
        };
        let retention = &reader.view().retention;
        (retention.horizon()..retention.horizon_of(resource)).contains(revision)
    }
}

pub fn copy_state(view: View) -> State {
    State::restore(view, [], [], [], Outcomes::default())
}
