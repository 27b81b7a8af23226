//! The records of servers' deaths in decisions: hidden objects, each named after the uid of the object that was being decided.

use super::{CachedObject, World};
use eventstore::{Key, Object, Time, View};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::deaths::Deaths;
use uuid::Uuid;

pub const RESOURCE: &str = eventstore::Hidden::SetAside.name();

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub object: Key,
    /// By reconciler, so that the others go on, and the object can be deleted. Times are on the continuous clock.
    pub deaths: BTreeMap<String, Deaths>,
}

impl Record {
    pub fn key(uid: Uuid) -> Key {
        Key::new(RESOURCE, "", uid.to_string())
    }

    pub fn read(stored: &Object) -> Option<Self> {
        Self::deserialize(stored.to_value().get("spec")?).ok()
    }
}

/// Changes with an edit or a deletion and, where the kind has a generation, not with the status.
pub fn version(cached: &CachedObject) -> i64 {
    match cached.meta.generation {
        0 => cached.object.revision() as i64,
        generation => generation,
    }
}

/// The objects that are set aside at this time of the continuous clock, each with the reconciler.
pub fn all(view: &View, clock: Time) -> Vec<(Key, String)> {
    let mut found = Vec::new();
    for stored in view.list(RESOURCE, None) {
        if let Some(Record { object, deaths }) = Record::read(stored)
            && let Some(live) = view
                .get(&object)
                .filter(|live| Record::key(live.uid()) == stored.key)
        {
            let version = version(&CachedObject::read(live));
            let current = deaths
                .into_iter()
                .filter(|(_, deaths)| deaths.set_aside_until(version, clock.ms()).is_some());
            found.extend(current.map(|(reconciler, _)| (object.clone(), reconciler)));
        }
    }
    found
}

impl World {
    /// When the reconciler decides the key again, if it is set aside.
    pub fn set_aside_until(&self, reconciler: &str, key: &Key, now: Time) -> Option<Time> {
        if self.death_records.is_empty() {
            return None;
        }
        let (cached, offset_ms) = (self.get(key)?, self.calendar.offset_ms());
        let deaths = self
            .death_records
            .get(&cached.object.uid())?
            .deaths
            .get(reconciler)?;
        let until_ms = deaths.set_aside_until(version(cached), now.ms() - offset_ms)?;
        Some(Time::from_ms(until_ms + offset_ms))
    }

    pub(super) fn set_death_record(&mut self, key: &Key, object: Option<&Arc<Object>>) {
        if key.resource == RESOURCE
            && let Ok(uid) = key.name.parse()
        {
            match object.and_then(|object| Record::read(object)) {
                Some(record) => self.death_records.insert(uid, record),
                None => self.death_records.remove(&uid),
            };
        }
    }
}
