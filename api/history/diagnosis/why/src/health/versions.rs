//! Reads an object's versions backwards.

use audit::viewer::Viewer;
use eventstore::{Envelope, Key};
use eventstore_disk::{ReadError, Store, Version};
use protocol::Point;
use serde_json::Value;

/// Of the versions of one object: about a day of a crash loop.
const MAX_BYTES: usize = 4 << 20;
const BATCH: usize = 8;

pub(crate) struct Versions<'a> {
    store: &'a Store,
    viewer: &'a Viewer,
    key: &'a Key,
    before: u64,
    batch: std::vec::IntoIter<Version>,
    /// Read so far.
    pub bytes: usize,
}

pub(crate) struct Step {
    pub event: Envelope,
    /// Null after a removal.
    pub object: Value,
}

impl Step {
    pub fn point(&self) -> Point {
        Point::of(&self.event)
    }
}

impl<'a> Versions<'a> {
    /// From the version at revision `at`.
    pub fn new(store: &'a Store, viewer: &'a Viewer, key: &'a Key, at: u64) -> Self {
        Self {
            store,
            viewer,
            key,
            before: at + 1,
            batch: Vec::new().into_iter(),
            bytes: 0,
        }
    }

    pub fn is_spent(&self) -> bool {
        self.bytes > MAX_BYTES
    }

    /// None at the horizon, at the bound, and at a version that the caller may not read.
    pub fn older(&mut self) -> Result<Option<Step>, ReadError> {
        if self.batch.len() == 0 && !self.is_spent() {
            self.batch = match self.store.history(self.key, Some(self.before), BATCH) {
                Err(ReadError::Compacted { .. }) => return Ok(None),
                batch => batch?.into_iter(),
            };
        }
        let Some(version) = self
            .batch
            .next()
            .filter(|version| self.viewer.sees_at(self.key, version.revision))
        else {
            return Ok(None);
        };
        self.before = version.revision;
        self.bytes += version
            .after
            .as_ref()
            .map_or(0, |object| object.bytes.len());
        let object = version.after.map(|object| object.to_value());
        Ok(Some(Step {
            event: version.event.envelope,
            object: object.unwrap_or_default(),
        }))
    }
}
