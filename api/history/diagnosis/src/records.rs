//! What a diagnosis needs from a server: its history as one caller sees it, and a copy of the cluster to try changes in.

use std::sync::Arc;

use eventstore::{Envelope, Folded, Key, Object, Time, View};
use gitops::Links;
use kinds::catalog::Catalog;
use past::operation::Rights;
use past::{Read, Version};
use protocol::LogEvent;
use serde_json::Value;

/// A read of history that was pruned or lost fails with the code 410.
pub trait Records {
    fn catalog(&self) -> &Catalog;
    /// A reader of history with the caller's limit.
    fn past(&self) -> past::Reader;
    /// Finds the managers of writes, without the caller's limit.
    fn links(&self) -> Links;
    /// The last revision up to a time, or 0.
    fn revision_at(&self, time: Time) -> u64;
    /// The user's request that led to a controller's deletion.
    fn requested_by(&self, deletion: &Version) -> Read<Option<Envelope>>;
    /// The loss of the agent's session, if that is its last event before a revision.
    fn lost_session(&self, node: &str, before: u64) -> Read<Option<Envelope>>;
    /// The key under which the refusals of a ServiceAccount's requests are recorded. None if the caller may not read them.
    fn denials(&self, account: &Key) -> Option<Key>;
    /// What a controller waits for at present, if that is a fault.
    fn wait(&self, key: &Key) -> Option<String>;
    /// False for an object or a collection that a mirror does not record.
    fn is_recorded(&self, key: &Key) -> bool;

    /// An empty name stands for the whole collection.
    fn sees(&self, key: &Key) -> bool;
    fn is_administrator(&self) -> bool;
    /// What the caller may undo.
    fn rights(&self) -> &dyn Rights;
    /// The versions before and after, without a Secret's values, or removed ones that the caller may not see. An absent one is null.
    fn masked(&self, change: &Folded) -> (Value, Value);
    /// None if it cannot be decrypted.
    fn secret_keys(&self, secret: &Arc<Object>) -> Option<Vec<String>>;
    /// When a TLS Secret's certificate expires. None if the caller may not read that Secret's values.
    fn certificate_end(&self, secret: &Arc<Object>) -> Option<Time>;
    fn describe(&self, event: &Envelope) -> LogEvent;
    fn is_out_of_time(&self) -> bool;
}

/// A new version of an object, or its removal.
pub type Replacement = (Key, Option<Arc<Object>>);

/// Admission's refusal of a controller's write.
pub struct Refusal {
    /// The object that the controller acted for.
    pub owner: Key,
    pub message: String,
    pub by: Option<Key>,
}

/// A copy of the cluster with the production controllers and admission.
pub trait Sandbox: Send {
    fn fork(&self) -> Box<dyn Sandbox>;
    /// Stores the objects, has the controllers look at `woken`, and runs until all is quiet. False if it reached a bound.
    fn advance(&mut self, objects: &[Replacement], woken: &[Key]) -> bool;
    fn state(&self) -> View;
    /// Those that still stand.
    fn refusals(&self) -> Vec<Refusal>;
}
