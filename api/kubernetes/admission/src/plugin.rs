//! What an admission plugin is, and what it is told about a write.

use super::Overlay;
use super::dynamic::Request;
use eventstore::{Actor, Body, Change, Expectation, Key, Mutation};
use kinds::kind::{Checked, Kind};
use serde_json::{Map, Value};
use std::sync::Arc;
use types::access::Requester;
use types::error::StatusError;

/// Each phase does nothing by default.
pub trait Plugin: Send + Sync {
    fn handles(&self, request: &Attributes) -> bool;

    /// Runs after defaulting and before validation. A deletion and a restore skip this phase.
    /// It runs again after a policy or a webhook has changed the object, and so must be idempotent.
    fn mutate(
        &self,
        _request: &Attributes,
        _object: &mut Value,
        _cluster: &Overlay,
    ) -> Checked<()> {
        Ok(())
    }

    /// Runs after validation. For a deletion, `object` is the stored object.
    fn validate(
        &self,
        _request: &Attributes,
        _object: &Value,
        _cluster: &Overlay,
        _effects: &mut Effects,
    ) -> Checked<()> {
        Ok(())
    }

    /// Whether it validates after the policies and webhooks, so that only an otherwise admitted write reaches it.
    fn is_last(&self) -> bool {
        false
    }

    /// Checks a request whose body is not stored, such as an eviction. `handles` is not asked first.
    fn validate_unstored(&self, _request: &Request, _cluster: &Overlay) -> Checked<()> {
        Ok(())
    }

    /// Whether the write needs an object that a controller is about to create. A client's write then waits briefly.
    fn is_early(&self, _request: &Attributes, _object: &Value, _cluster: &Overlay) -> bool {
        false
    }
}

#[derive(Clone, Copy)]
pub struct Attributes<'a> {
    pub kind: &'a Kind,
    /// The name is empty in the mutating phase of a create with `generateName`.
    pub key: &'a Key,
    pub verb: Verb,
    /// `""` for the object itself.
    pub subresource: &'a str,
    /// The stored object; None for a create.
    pub old: Option<&'a Value>,
    pub origin: Origin,
    pub actor: &'a Actor,
    /// None for the writes of controllers, agents and the server itself.
    pub requester: Option<&'a dyn Requester>,
    pub dry_run: bool,
    pub random: &'a Random,
}

impl Attributes<'_> {
    pub fn creates(&self, resource: &str) -> bool {
        self.verb == Verb::Create && &*self.key.resource == resource
    }

    pub fn forbidden(&self, why: &str) -> StatusError {
        StatusError::forbidden(&self.kind.group, &self.kind.plural, &self.key.name, why)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Create,
    Update,
    Delete,
}

/// Where a write comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A request to the Kubernetes API.
    Client,
    /// A controller or the scheduler.
    Controller,
    /// A node agent's report.
    Agent,
    /// The server itself: the first objects, and the API's endpoints.
    Server,
    /// A restore. Its objects were admitted once, so it skips defaults, mutation and webhooks.
    Restore,
    /// The dry run of a restore by a user who is not a cluster administrator. The object is not mutated either, but must pass every
    /// check of a client's request.
    RestoreCheck,
}

impl Origin {
    pub fn is_restore(self) -> bool {
        matches!(self, Self::Restore | Self::RestoreCheck)
    }
}

/// What a proposal must carry besides the object itself.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Effects {
    pub expectations: Vec<Expectation>,
    pub changes: Vec<Change>,
    /// New versions of ResourceQuotas, made from those in the overlay. The transaction adds their expectations.
    pub charges: Vec<(Key, Body)>,
    /// For the client's `Warning` headers.
    pub warnings: Vec<String>,
}

impl Effects {
    /// Gives a hidden key a new revision, which fails the proposals that expect it unchanged.
    pub fn touch(&mut self, key: Key) {
        let what = Mutation::Put {
            body: Body::of_claim(&key.name, &Map::new()),
            delete_grace_s: None,
        };
        self.changes.push(Change { key, what });
    }
}

/// A source of random numbers, passed in so that this package stays pure.
#[derive(Clone)]
pub struct Random(Arc<dyn Fn() -> u64 + Send + Sync>);

impl Random {
    pub fn new(next: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        Self(Arc::new(next))
    }

    /// A number in `0..end`.
    pub fn below(&self, end: u64) -> u64 {
        self.0() % end.max(1)
    }

    /// A random uid (RFC 9562 version 4).
    pub fn uid(&self) -> uuid::Uuid {
        let bits = (u128::from(self.0()) << 64) | u128::from(self.0());
        uuid::Builder::from_random_bytes(bits.to_be_bytes()).into_uuid()
    }

    /// The five characters that end a generated name.
    pub fn suffix(&self) -> String {
        types::names::generated_suffix(std::iter::repeat_with(&*self.0))
    }
}
