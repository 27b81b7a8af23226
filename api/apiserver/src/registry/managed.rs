//! Records which manager owns which field (`metadata.managedFields`).

use kinds::kind::Kind;
use kinds::patch::managed;
use serde_json::Value;

/// Who writes.
#[derive(Clone, Copy)]
pub(crate) struct Manager<'a> {
    pub name: &'a str,
    /// `""`, `status`, `scale`.
    pub subresource: &'a str,
}

/// Books a write that is no apply: the manager owns what it changed. `new` is what the client sent, with defaults.
pub(crate) fn book(
    kind: &Kind,
    old: Option<&Value>,
    new: &mut Value,
    manager: Manager<'_>,
    now: &str,
) {
    managed::update(kind, old, new, manager.name, manager.subresource, now);
}
