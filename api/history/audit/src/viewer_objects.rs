//! The one way in which history shows a stored object to a caller. A Secret's values, and those that another object no longer has, are
//! masked unless the caller has the right to them.
//!
//! Whether the caller sees the object at all is decided before, by [`Viewer::sees`].

use super::viewer::Viewer;
use eventstore::{Key, Object};
use kinds::catalog::Catalog;
use kinds::mask;
use reconcilers::Waiting;
use serde_json::Value;

impl Viewer {
    /// The whole object, decrypted, and with its secret values.
    fn read(&self, object: &Object) -> Value {
        if !self.masks(&object.key) {
            self.record_read(&object.key);
        }
        self.secrets().show(object)
    }

    pub fn open(&self, object: &Object) -> Value {
        let mut value = self.read(object);
        self.mask(&object.key, &mut value);
        value
    }

    /// Any two versions of an object. Removed values still tell whether they differ, and those of a Secret do not.
    pub fn open_two(&self, key: &Key, versions: [Option<&Object>; 2]) -> [Option<Value>; 2] {
        let [mut first, mut second] =
            versions.map(|it| it.map_or(Value::Null, |object| self.read(object)));
        self.mask_two(key, &mut first, &mut second);
        [first, second].map(|it| (!it.is_null()).then_some(it))
    }

    /// Like `open_two`, for a stored version and one that a controller proposes in its place.
    pub fn open_write(&self, stored: &Object, mut proposed: Value) -> (Value, Value) {
        let mut before = self.read(stored);
        self.mask_two(&stored.key, &mut before, &mut proposed);
        (before, proposed)
    }

    /// The versions before and after one change; an absent one is null. Masked values still tell which of them the change touched.
    ///
    /// It is not for any two versions, because whoever can write a Secret could then test guesses of an earlier value.
    pub fn open_change(&self, before: Option<&Object>, after: Option<&Object>) -> (Value, Value) {
        let [mut old, mut new] = [before, after].map(|side| side.map(|object| self.read(object)));
        if let Some(object) = before.or(after).filter(|object| self.masks(&object.key)) {
            mask::pair(&object.key.resource, old.as_mut(), new.as_mut());
        }

        let (mut old, mut new) = (old.unwrap_or_default(), new.unwrap_or_default());
        if let Some(object) = before.or(after) {
            self.mask_removed(&object.key, &mut old, &mut new);
        }
        (old, new)
    }

    /// Like `open_change`, with a Secret masked whatever the caller's rights.
    pub fn masked_change(&self, change: &eventstore::Folded) -> (Value, Value) {
        let [mut old, mut new] = [&change.before, &change.after]
            .map(|side| side.as_ref().map(|object| self.secrets().show(object)));
        mask::pair(&change.key.resource, old.as_mut(), new.as_mut());

        let (mut old, mut new) = (old.unwrap_or_default(), new.unwrap_or_default());
        self.mask_removed(&change.key, &mut old, &mut new);
        (old, new)
    }

    /// For a version that is not stored, such as one that a controller proposes.
    pub fn mask(&self, key: &Key, object: &mut Value) {
        self.mask_two(key, object, &mut Value::Null);
    }

    fn mask_two(&self, key: &Key, first: &mut Value, second: &mut Value) {
        if self.masks(key) {
            mask::pair(&key.resource, Some(first), None);
            mask::pair(&key.resource, Some(second), None);
        }
        self.mask_removed(key, first, second);
    }

    fn mask_removed(&self, key: &Key, before: &mut Value, after: &mut Value) {
        if let Some(mask) = self.removed_values(key) {
            mask.mask_pair(before, after);
        }
    }

    /// What an object waits for. Most reasons are in its own status or Events too; the others name or count other objects.
    pub fn waiting_text(&self, key: &Key, waiting: &Waiting) -> String {
        let sees_pods = || self.sees_collection(&"pods".into(), &key.namespace);
        match waiting {
            _ if self.sees_everything() => waiting.to_string(),
            Waiting::Preemption { node, .. } => {
                format!("nominated for {node}, where pods of lower priority must terminate")
            }
            Waiting::InUse { .. } if key.namespace.is_empty() || !sees_pods() => {
                "still in use".to_owned()
            }
            Waiting::AddressesInUse { .. } => "cluster IPs of the range are in use".to_owned(),
            Waiting::Broken { .. } => "the controller panicked".to_owned(),
            _ => waiting.to_string(),
        }
    }

    /// Whether this is a Secret whose values the caller may not see.
    pub fn masks(&self, key: &Key) -> bool {
        if self.is_administrator() {
            return false;
        }
        let catalog = Catalog::builtin();
        let kind = catalog.by_resource(&key.resource);
        kind.is_some_and(|kind| !kind.strategy.sensitive_fields().is_empty())
            && !self.sees_secret_values(&key.namespace)
    }
}
