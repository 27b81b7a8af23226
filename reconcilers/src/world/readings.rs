//! The autoscalers' stored readings: hidden objects, each named after the uid of its HorizontalPodAutoscaler.

use super::{Delta, World, WorldChange};
use eventstore::{Folded, Key, Object};
use std::sync::Arc;
use uuid::Uuid;

pub(super) const READINGS: &str = eventstore::Hidden::AutoscalerReadings.name();

impl World {
    pub fn reading_key(autoscaler: Uuid) -> Key {
        Key::new(READINGS, "", autoscaler.to_string())
    }

    pub fn reading(&self, autoscaler: Uuid) -> Option<&Arc<Object>> {
        self.readings.get(&autoscaler)
    }

    /// Each with the uid of its autoscaler, which may be gone.
    pub fn readings(&self) -> impl Iterator<Item = (Uuid, &Arc<Object>)> {
        self.readings.iter().map(|(uid, object)| (*uid, object))
    }

    pub(super) fn set_reading(&mut self, key: &Key, object: Option<&Arc<Object>>) {
        match (autoscaler_of(key), object) {
            (Some(uid), Some(object)) => drop(self.readings.insert(uid, object.clone())),
            (Some(uid), None) => drop(self.readings.remove(&uid)),
            (None, _) => {}
        }
    }

    /// A new reading counts as a change of its autoscaler, so that it is recorded as the cause of what is decided next.
    pub(super) fn reading_change(&self, folded: &Folded) -> Option<WorldChange> {
        let autoscaler = self.of_uid(autoscaler_of(&folded.key)?)?;
        Some(WorldChange::Object(Delta {
            key: autoscaler.object.key.clone(),
            revision: folded.revision,
            is_first: true,
            before: Some(autoscaler.clone()),
            after: Some(autoscaler.clone()),
        }))
    }
}

fn autoscaler_of(key: &Key) -> Option<Uuid> {
    (key.resource == READINGS).then(|| key.name.parse().ok())?
}
