//! Finds who wrote an object's versions, and tells people and deployment tools from running programs and from the cluster itself.

use apiserver::response::past_error;
use eventstore::{Actor, Certainty, ChangeRecord, Envelope, Intent, Key, Object, RenewedBy, Text};
use eventstore_disk::{ReadError, Store};
use seams::Order;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::error::StatusError;
use uuid::Uuid;

/// The most versions of one object that are read.
pub(super) const MAX_VERSIONS: usize = 10_000;
/// The cache starts again when its events have this many changes.
const MAX_CACHED_CHANGES: usize = 200_000;

/// Words in the user name, the client's name or the field manager of a tool that applies what people wrote.
const DEPLOYMENT_TOOLS: [&str; 15] = [
    "ansible",
    "argocd",
    "configsync",
    "fleet",
    "fleetagent",
    "flux",
    "helm",
    "kapp",
    "kluctl",
    "kustomize",
    "opentofu",
    "pulumi",
    "spinnaker",
    "terraform",
    "werf",
];
const INTERACTIVE_CLIENTS: [&str; 5] = ["kubectl", "reckon", "Mozilla", "k9s", "oc"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// A built-in controller, a node or a server.
    Cluster,
    /// A person's client, or a deployment tool.
    Person,
    ServiceAccount,
    /// Another user with an unknown client, which may be a person's script or a program.
    Other,
}

/// A user and the name of its client.
pub(super) type Identity = (Text, Text);

/// One change of one object.
#[derive(Clone)]
pub(super) struct Version {
    pub event: Arc<Envelope>,
    pub record: ChangeRecord,
}

impl Version {
    /// None for the cluster's own writes.
    pub fn identity(&self) -> Option<Identity> {
        match &*self.event.actor.as_local() {
            Actor::User { user, client, .. } if !user.starts_with("system:node:") => {
                let program = client.split(['/', ' ']).next().unwrap_or_default();
                Some((user.clone(), program.trim_end_matches(".exe").into()))
            }
            _ => None,
        }
    }

    pub fn role(&self) -> Role {
        let Some((user, program)) = self.identity() else {
            return Role::Cluster;
        };
        let account = user.strip_prefix("system:serviceaccount:");
        let name = user.rsplit(':').next().unwrap_or_default();
        let manager = match &self.event.intent {
            Intent::Apply { manager, .. } | Intent::Renew(RenewedBy::Apply { manager, .. }) => {
                manager.as_str()
            }
            _ => "",
        };
        if self.is_restore()
            || [name, program.as_str(), manager]
                .into_iter()
                .any(is_deployment_tool)
        {
            Role::Person
        } else if account.is_some() {
            Role::ServiceAccount
        } else if INTERACTIVE_CLIENTS.contains(&program.as_str())
            || (user.is_empty() && program.starts_with("kubectl-"))
        {
            Role::Person
        } else {
            Role::Other
        }
    }

    /// Whether a user changed more than the status.
    pub fn is_edit(&self) -> bool {
        self.identity().is_some() && self.event.intent != Intent::Status && !self.is_charge()
    }

    /// Whether a restore or an undo wrote it. No other request of a user has these intents.
    pub fn is_restore(&self) -> bool {
        matches!(self.event.actor, Actor::User { .. })
            && matches!(
                self.event.intent,
                Intent::Restore { .. } | Intent::Reconcile { .. }
            )
    }

    /// Whether the object exists afterwards, and is not being deleted.
    pub fn is_alive(&self) -> bool {
        self.record.hash.is_some() && self.record.deletion.is_none()
    }

    /// A request that creates an object also updates the usage of its quotas.
    fn is_charge(&self) -> bool {
        self.event.intent == Intent::Create && self.record.before > 0
    }
}

/// The users who made these changes, without those who only reported status.
pub(super) fn editors<'a>(versions: impl IntoIterator<Item = &'a Version>) -> Vec<String> {
    let edits = versions.into_iter().filter(|version| version.is_edit());
    let users = edits.filter_map(|version| {
        let (user, _) = version.identity()?;
        Some(match &version.event.actor {
            _ if user.is_empty() => "an unknown user".to_owned(),
            Actor::Mirrored(author) if author.certainty != Certainty::Exact => {
                format!("{user} (inferred)")
            }
            _ => user.to_string(),
        })
    });
    Vec::from_iter(BTreeSet::from_iter(users))
}

fn is_deployment_tool(name: &str) -> bool {
    let mut words = name.split(|letter: char| !letter.is_ascii_alphanumeric());
    words.any(|word| {
        DEPLOYMENT_TOOLS
            .iter()
            .any(|tool| word.eq_ignore_ascii_case(tool))
    })
}

/// Reads versions from history. It caches events, because one event may have changed hundreds of the objects in question.
pub(super) struct Writers<'a> {
    pub store: &'a Store,
    cache: RefCell<Cache>,
}

#[derive(Default)]
struct Cache {
    /// By their last revision.
    events: BTreeMap<u64, Arc<Envelope>>,
    /// The revisions at which those events removed objects.
    removals: BTreeMap<Uuid, u64>,
    changes: usize,
}

impl<'a> Writers<'a> {
    pub fn new(store: &'a Store) -> Self {
        let cache = RefCell::default();
        Self { store, cache }
    }

    /// The change that made `object` and those before it, newest first: at most `limit`, all above the revision `after`.
    /// The list ends early at the object's creation, and where history was pruned.
    pub fn up_to(
        &self,
        object: &Object,
        after: u64,
        limit: usize,
    ) -> Result<Vec<Version>, StatusError> {
        self.chain(&object.key, object.revision(), after, limit)
    }

    /// The same from the removal of `object` back. Empty if no removal is known.
    pub fn up_to_removal(
        &self,
        object: &Object,
        after: u64,
        limit: usize,
    ) -> Result<Vec<Version>, StatusError> {
        match self.removal(object)? {
            Some(revision) => self.chain(&object.key, revision, after, limit),
            None => Ok(Vec::new()),
        }
    }

    /// The later changes of the same object, newest first, whether it still exists or not.
    pub fn after(&self, object: &Object, limit: usize) -> Result<Vec<Version>, StatusError> {
        match self
            .store
            .view()
            .get(&object.key)
            .filter(|live| live.uid() == object.uid())
        {
            Some(live) => self.up_to(live, object.revision(), limit),
            None => self.up_to_removal(object, object.revision(), limit),
        }
    }

    /// The newest version of the same object that passes `wanted`, or else `object` itself.
    pub fn last(
        &self,
        object: &Arc<Object>,
        wanted: impl Fn(&Version) -> bool,
    ) -> Result<Arc<Object>, StatusError> {
        // A deletion usually takes only a few versions.
        for limit in [8, MAX_VERSIONS] {
            let versions = self.after(object, limit)?;
            if let Some(found) = versions.iter().find(|version| wanted(version))
                && let Some(last) = self.object(&object.key, found.record.revision)?
            {
                return Ok(last);
            }
            if versions.len() < limit {
                break;
            }
        }
        Ok(object.clone())
    }

    /// The object as one of its changes left it.
    pub fn object(&self, key: &Key, revision: u64) -> Result<Option<Arc<Object>>, StatusError> {
        Ok(retained(self.store.object_at(key, revision))?.flatten())
    }

    pub fn chain(
        &self,
        key: &Key,
        mut revision: u64,
        after: u64,
        limit: usize,
    ) -> Result<Vec<Version>, StatusError> {
        let mut versions = Vec::new();
        while revision > after && versions.len() < limit {
            let Some(event) = self.event(revision)? else {
                break;
            };
            let record = event
                .happened
                .changes()
                .get((revision - event.first) as usize);
            let Some(record) = record.filter(|record| record.key == *key).cloned() else {
                break;
            };
            revision = record.before;
            versions.push(Version { event, record });
        }
        Ok(versions)
    }

    /// The event that has this revision, if it is retained.
    pub fn event(&self, revision: u64) -> Result<Option<Arc<Envelope>>, StatusError> {
        let cached = self
            .cache
            .borrow()
            .events
            .range(revision..)
            .next()
            .map(|it| it.1.clone());
        if let Some(event) = cached.filter(|event| event.first <= revision) {
            return Ok(Some(event));
        }
        let recorded = retained(self.store.recorded_at(revision))?.flatten();
        let recorded = recorded.filter(|recorded| recorded.envelope.first <= revision);
        Ok(recorded.map(|recorded| self.remember(recorded.envelope)))
    }

    fn removal(&self, object: &Object) -> Result<Option<u64>, StatusError> {
        let known = || {
            let revision = self.cache.borrow().removals.get(&object.uid()).copied();
            revision.filter(|revision| *revision > object.revision())
        };
        let view = self.store.view();
        let from = object
            .revision()
            .max(view.retention.horizon_of(&object.key.resource));
        let mut to = view.revision;
        for _ in 0..MAX_VERSIONS {
            if known().is_some() {
                break;
            }
            let batch =
                self.store
                    .scan_events(Some(&object.key), from + 1..=to, Order::Descending, 1);
            let Some(newest) = retained(batch)?.and_then(|mut batch| batch.events.pop()) else {
                break;
            };
            to = self.remember(newest.envelope).first - 1;
        }
        Ok(known())
    }

    fn remember(&self, event: Envelope) -> Arc<Envelope> {
        let (event, mut cache) = (Arc::new(event), self.cache.borrow_mut());
        if cache.changes > MAX_CACHED_CHANGES {
            *cache = Cache::default();
        }
        let records = event.happened.changes();
        cache.changes += records.len() + 1;
        let removals = records.iter().filter(|record| record.hash.is_none());
        cache
            .removals
            .extend(removals.map(|record| (record.uid, record.revision)));
        cache.events.insert(event.last, event.clone());
        event
    }
}

/// None if that history was pruned.
fn retained<T>(read: Result<T, ReadError>) -> Result<Option<T>, StatusError> {
    match read {
        Err(ReadError::Compacted { .. }) => Ok(None),
        read => read.map(Some).map_err(past_error),
    }
}
