//! Admission plugins that answer asynchronously, as admission webhooks do.

use futures::future::BoxFuture;
use kinds::admission::{Attributes, Overlay};
use kinds::error::StatusError;
use serde_json::Value;

pub trait Webhook: Send + Sync {
    fn name(&self) -> &str;

    fn phase(&self) -> Phase;

    /// Whether it must be called. This must not block, because the controller loop asks it for every write of a round.
    fn handles(&self, request: &Attributes, cluster: &Overlay) -> bool;

    /// An error refuses the write. For a deletion, `object` is the stored object.
    fn review<'a>(
        &'a self,
        request: Attributes<'a>,
        object: &'a Value,
    ) -> BoxFuture<'a, Result<Verdict, StatusError>>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// After the built-in mutating plugins, and before validation.
    Mutating,
    /// After validation and the built-in validating plugins.
    Validating,
}

/// A webhook's answer when it allows the write.
#[derive(Clone, Debug, Default)]
pub struct Verdict {
    /// The mutated object. Only a mutating webhook may give one.
    pub object: Option<Value>,
    pub warnings: Vec<String>,
}
