//! The setting that disables all calls out of a cluster: webhooks, aggregated APIs and the archive.
//!
//! A fork has its source's objects, which name real endpoints. The setting is a hidden object, so it holds for every server of the
//! cluster and for every later start, whatever the flags. Nothing turns it off.

use super::Registry;
use eventstore::{Change, Key, View};
use replica::membership::stored;
use serde_json::json;

fn key() -> Key {
    Key::new(eventstore::Hidden::Settings.name(), "", "no-outbound-calls")
}

pub fn is_disabled(view: &View) -> bool {
    view.get(&key()).is_some()
}

/// The change that disables outbound calls.
pub fn disable() -> Change {
    stored::put(key(), "Setting", &json!({}))
}

impl Registry {
    /// Whatever connects to an address that an object names must ask this first.
    pub fn may_call_out(&self) -> bool {
        !self.is_mirror() && !is_disabled(&self.replica().view())
    }
}
