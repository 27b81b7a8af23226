//! A cache of the stored objects that admission policies read for each request: namespaces and params.

use crate::Overlay;
use eventstore::{Key, Object};
use kinds::kind::Checked;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use types::error::StatusError;

/// The size of the cached objects as JSON. A full cache is emptied.
const MAX_BYTES: usize = 8 << 20;

/// Turns a stored Secret into plaintext.
pub type OpenSecret = Arc<dyn Fn(&Key, &mut Value) -> Checked<()> + Send + Sync>;

#[derive(Default)]
pub(super) struct Decoded {
    entries: Mutex<Entries>,
    /// The cache keeps a Secret as it is stored, so that no plaintext outlives its request.
    pub open_secret: Option<OpenSecret>,
}

#[derive(Default)]
struct Entries {
    objects: BTreeMap<Key, (Arc<Object>, Arc<Value>)>,
    /// Of all that was added since the cache was last empty.
    bytes: usize,
}

impl Decoded {
    pub fn new(open_secret: Option<OpenSecret>) -> Self {
        Self {
            entries: Mutex::default(),
            open_secret,
        }
    }

    pub fn get(&self, object: &Arc<Object>) -> Arc<Value> {
        let entries = || self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((source, value)) = entries().objects.get(&object.key)
            && Arc::ptr_eq(source, object)
        {
            return value.clone();
        }
        let value = Arc::new(object.to_value());
        let mut entries = entries();
        if entries.bytes + object.bytes.len() > MAX_BYTES {
            *entries = Entries::default();
        }
        entries.bytes += object.bytes.len();
        let entry = (object.clone(), value.clone());
        entries.objects.insert(object.key.clone(), entry);
        value
    }

    /// Null for the empty name.
    pub fn namespace(&self, name: &str, cluster: &Overlay) -> Checked<Arc<Value>> {
        if name.is_empty() {
            return Ok(Arc::default());
        }
        let found = cluster.get(&Key::namespace_object(name));
        let found = found.ok_or_else(|| StatusError::not_found("", "namespaces", name))?;
        Ok(self.get(found))
    }
}
