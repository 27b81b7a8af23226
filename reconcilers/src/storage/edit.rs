//! Changes to the spec, the annotations and the status of one claim or volume, which become one revision.

use crate::runtime::change::{Write, update, update_status};
use crate::world::CachedObject;
use serde_json::{Value, json};
use types::json::object_at;

#[derive(Debug)]
pub struct Edit {
    cached: CachedObject,
    before: Value,
    pub object: Value,
}

impl Edit {
    pub fn new(cached: &CachedObject) -> Self {
        let before = cached.object.to_value();
        Self {
            cached: cached.clone(),
            object: before.clone(),
            before,
        }
    }

    pub fn annotate(&mut self, name: &str, value: &str) {
        self.object["metadata"]["annotations"][name] = json!(value);
    }

    pub fn remove_annotation(&mut self, name: &str) {
        if let Some(annotations) = object_at(&mut self.object["metadata"], "annotations") {
            annotations.shift_remove(name);
        }
    }

    /// Sets a field of `spec` or `status`. Null removes it.
    pub fn set(&mut self, part: &str, field: &str, value: Value) {
        if !value.is_null() {
            self.object[part][field] = value;
        } else if let Some(part) = object_at(&mut self.object, part) {
            part.shift_remove(field);
        }
    }

    /// Sets a volume's phase. The message stays while the phase does, and the write path records the time of a change.
    pub fn set_volume_phase(&mut self, phase: &str, message: Option<&str>) {
        if self.object["status"]["phase"] != phase {
            self.set("status", "phase", json!(phase));
            self.set("status", "message", json!(message));
        }
    }

    /// Whether `metadata`, `spec` or `status` differs from the stored one.
    pub fn changes(&self, part: &str) -> bool {
        self.object[part] != self.before[part]
    }

    /// Empty if nothing has changed. The caller expects the object unchanged.
    pub fn into_writes(self) -> Vec<Write> {
        let mut writes = Vec::new();
        if self.changes("spec") || self.changes("metadata") {
            writes.push(update(&self.cached, self.object.clone()));
        }
        if self.changes("status") {
            writes.push(update_status(&self.cached, self.object.clone()));
        }
        writes
    }
}
