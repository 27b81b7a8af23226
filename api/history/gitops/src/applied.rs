//! Whether a change of an object touches a field that its manager applies, or one that it removes, as Flux does with kubectl's.

use past::desired::{LAST_APPLIED, desired_state};
use serde_json::Value;
use types::json::{entries, items, text};

use crate::adapter::annotation;
use crate::manager::Manager;

/// One field in three versions of an object.
#[derive(Clone, Copy)]
struct Sides<'a> {
    written: &'a Value,
    present: &'a Value,
    target: &'a Value,
}

/// Whether `target` changes an applied field of `present` to a value that the manager did not write.
///
/// A field that the source has dropped counts too, because `target` brings back the record that the manager applied it.
pub(crate) fn deviates(
    manager: &Manager,
    written: &Value,
    present: &Value,
    target: &Value,
) -> bool {
    let ignored = manager.adapter.ignored(manager, target);
    let compared = |object: &Value| {
        let mut desired = desired_state(object);
        for pointer in &ignored {
            if let Some(field) = desired.pointer_mut(pointer) {
                *field = Value::Null;
            }
        }
        desired
    };
    let sides = Sides {
        written: &compared(written),
        present: &compared(present),
        target: &compared(target),
    };

    let mut foreign = items(&target["metadata"]["managedFields"]).iter();
    let is_removed = |entry: &Value| {
        manager.adapter.takes_over(manager, entry) && sides.deviates_in_fields(&entry["fieldsV1"])
    };
    if foreign.any(is_removed) {
        return true;
    }

    let manifests = Vec::from_iter([written, target].into_iter().filter_map(last_applied));
    if !manifests.is_empty() {
        return manifests.iter().any(|it| sides.deviates_in_manifest(it));
    }

    let records = [written, target].map(|it| items(&it["metadata"]["managedFields"]));
    let records = records.into_iter().flatten();
    let own =
        Vec::from_iter(records.filter(|it| manager.adapter.is_controller(text(&it["manager"]))));
    if own.is_empty() {
        return sides.deviates_in_manifest(sides.written);
    }
    own.iter()
        .any(|it| sides.deviates_in_fields(&it["fieldsV1"]))
}

/// What a client-side apply sent. Its managed fields also have the defaults, which are not in the source.
fn last_applied(object: &Value) -> Option<Value> {
    serde_json::from_str(annotation(object, LAST_APPLIED)).ok()
}

impl<'a> Sides<'a> {
    fn deviates(self) -> bool {
        self.target != self.present && self.target != self.written
    }

    fn map(self, part: impl Fn(&'a Value) -> &'a Value) -> Self {
        Self {
            written: part(self.written),
            present: part(self.present),
            target: part(self.target),
        }
    }

    fn deviates_in_manifest(self, manifest: &Value) -> bool {
        if !self.deviates() {
            return false;
        }

        match manifest {
            Value::Object(fields) => fields
                .iter()
                .any(|(name, inner)| self.map(|it| &it[name]).deviates_in_manifest(inner)),
            Value::Array(list) if list.iter().all(|it| it["name"].is_string()) => {
                list.iter().any(|item| {
                    let sides = self.map(|it| find(it, |other| other["name"] == item["name"]));
                    sides.deviates_in_manifest(item)
                })
            }
            Value::Array(list) if items(self.target).len() == items(self.written).len() => {
                let mut list = list.iter().enumerate();
                list.any(|(index, item)| self.map(|it| &it[index]).deviates_in_manifest(item))
            }
            _ => true,
        }
    }

    /// `fields` is in the form of `fieldsV1`.
    fn deviates_in_fields(self, fields: &Value) -> bool {
        if !self.deviates() {
            return false;
        }
        if entries(fields).next().is_none() {
            return true;
        }

        entries(fields).any(|(step, inner)| match step.split_once(':') {
            Some(("f", name)) => self.map(|it| &it[name]).deviates_in_fields(inner),
            Some(("k", keys)) => {
                let keys: Value = serde_json::from_str(keys).unwrap_or_default();
                let has_keys =
                    |item: &Value| entries(&keys).all(|(name, value)| item[name] == *value);
                self.map(|it| find(it, has_keys)).deviates_in_fields(inner)
            }
            Some(("v", value)) => {
                let value: Value = serde_json::from_str(value).unwrap_or_default();
                self.map(|it| find(it, |item| *item == value)).deviates()
            }
            _ => false,
        })
    }
}

/// Null if the list has no such item.
fn find(list: &Value, is_wanted: impl Fn(&Value) -> bool) -> &Value {
    let mut all = items(list).iter();
    all.find(|it| is_wanted(it)).unwrap_or(&Value::Null)
}
