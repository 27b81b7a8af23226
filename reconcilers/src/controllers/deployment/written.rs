//! The JSON of a ReplicaSet that a decision may edit. It is parsed only on the first edit, because most decisions leave old revisions alone.

use super::annotate;
use crate::runtime::change::{Write, create, update};
use crate::world::CachedObject;
use eventstore::Key;
use serde_json::Value;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(super) struct Written {
    /// None: it is made by this decision.
    before: Option<Arc<CachedObject>>,
    /// None: as before.
    now: Option<Value>,
}

impl Written {
    pub fn read(cached: &Arc<CachedObject>) -> Self {
        Self {
            before: Some(cached.clone()),
            now: None,
        }
    }

    pub fn made(object: Value) -> Self {
        Self {
            before: None,
            now: Some(object),
        }
    }

    pub fn annotation(&self, name: &str) -> Option<&str> {
        match (&self.now, &self.before) {
            (Some(now), _) => now["metadata"]["annotations"][name].as_str(),
            (None, Some(before)) => before.meta.annotation(name),
            (None, None) => None,
        }
    }

    /// An annotation that is a number.
    pub fn number(&self, name: &str) -> Option<i64> {
        self.annotation(name)?.parse().ok()
    }

    pub fn annotate(&mut self, name: &str, value: &str) {
        if self.annotation(name) != Some(value) {
            annotate(self.change(), name, value);
        }
    }

    /// To be changed.
    pub fn change(&mut self) -> &mut Value {
        let before = &self.before;
        self.now.get_or_insert_with(|| {
            let before = before.as_ref();
            before.map_or(Value::Null, |cached| cached.object.to_value())
        })
    }

    /// None if it is unchanged.
    pub fn into_write(self, key: &Key) -> Option<Write> {
        let now = self.now?;
        match self.before {
            Some(cached) => (now != cached.object.to_value()).then(|| update(&cached, now)),
            None => Some(create(key, now)),
        }
    }
}
