//! Reads an object's versions, with the recorded facts about who wrote each.

use eventstore::Operation;
use eventstore::{Actor, Certainty, ChangeRecord, Envelope, Intent, Key, Object, RenewedBy, Text};
use kinds::kind::Kind;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::error::StatusError;

use crate::history::{History, Read, retained};

/// The most versions of one object that are read.
pub const MAX_VERSIONS: usize = 10_000;
/// The cache starts again when its events have this many changes.
const MAX_CACHED_CHANGES: usize = 200_000;

/// The versions that tell who maintains an object.
pub const RECENT_VERSIONS: usize = 24;
pub const SERVICE_ACCOUNT: &str = "system:serviceaccount:";

/// A user and the name of its client.
pub type Identity = (Text, Text);

/// One change of one object.
#[derive(Clone)]
pub struct Version {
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

    /// The same without the client. Where a mirror knows no user, the field manager stands for one.
    pub fn user(&self) -> Option<Text> {
        self.identity()
            .map(|(user, client)| if user.is_empty() { client } else { user })
    }

    pub fn is_by_service_account(&self) -> bool {
        self.user()
            .is_some_and(|user| user.starts_with(SERVICE_ACCOUNT))
    }

    /// The request's field manager. As in Kubernetes, the default is the client's name.
    pub fn manager(&self) -> Option<Text> {
        match &self.event.intent {
            Intent::Apply { manager, .. } | Intent::Renew(RenewedBy::Apply { manager, .. }) => {
                Some(manager.clone())
            }
            _ => self
                .event
                .cause
                .facts
                .read()
                .manager
                .or_else(|| Some(self.identity()?.1)),
        }
    }

    /// Whether an import or a mirror found the object, whose earlier history is not known.
    pub fn is_baseline(&self) -> bool {
        self.event.intent == Intent::Listed { is_first: true }
    }

    /// Whether a user changed more than the status.
    pub fn is_edit(&self) -> bool {
        self.identity().is_some() && self.event.intent != Intent::Status && !self.is_charge()
    }

    /// Whether a restore or an undo wrote it.
    pub fn is_restore(&self) -> bool {
        matches!(
            self.event.operation(),
            Some(Operation::Restore { .. } | Operation::RestoreBackup(_) | Operation::Undo { .. })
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
pub fn editors<'a>(versions: impl IntoIterator<Item = &'a Version>) -> Vec<String> {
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

/// Reads versions from history. It caches events, because one event may have changed hundreds of the objects in question.
pub struct Writers<'a> {
    pub store: &'a Arc<dyn History>,
    /// The newest revision that it reads.
    head: u64,
    cache: RefCell<Cache>,
}

#[derive(Default)]
struct Cache {
    /// By their last revision.
    events: BTreeMap<u64, Arc<Envelope>>,

    changes: usize,
}

impl<'a> Writers<'a> {
    pub fn new(store: &'a Arc<dyn History>) -> Self {
        let cache = RefCell::default();
        Self {
            store,
            cache,
            head: store.view().revision,
        }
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

    /// The changes of a key above the revision `after` and up to `until`, newest first, whichever objects had it. They end where history
    /// was pruned.
    pub fn changes<'s>(
        &'s self,
        key: &'s Key,
        after: u64,
        mut until: u64,
    ) -> impl Iterator<Item = Read<Version>> + 's {
        let mut previous = 0;
        until = until.min(self.head);
        let mut next = move || {
            if previous == 0 && until > after {
                previous = retained(self.store.last_change(key, until))?
                    .flatten()
                    .unwrap_or(0);
            }
            let version = self.chain(key, previous, after, 1)?.pop();
            (previous, until) = version
                .as_ref()
                .map_or((0, 0), |it| (it.record.before, it.record.revision - 1));
            Ok(version)
        };
        std::iter::from_fn(move || next().transpose())
    }

    /// The later changes under the object's uid, newest first, whether it still exists or not.
    pub fn after(&self, object: &Object, limit: usize) -> Read<Vec<Version>> {
        let later = self
            .changes(&object.key, object.revision(), u64::MAX)
            .take(MAX_VERSIONS);
        later
            .filter(|it| !it.as_ref().is_ok_and(|it| it.record.uid != object.uid()))
            .take(limit)
            .collect()
    }

    /// The start of the first deletion after this version.
    pub fn deletion(&self, object: &Object) -> Read<Option<Version>> {
        Ok(self
            .after(object, MAX_VERSIONS)?
            .into_iter()
            .rfind(|it| !it.is_alive()))
    }

    /// The newest version under a key, up to a revision, that passes `wanted`.
    pub fn newest(
        &self,
        key: &Key,
        until: u64,
        wanted: impl Fn(&Version) -> bool,
    ) -> Read<Option<Arc<Object>>> {
        let mut until = until.min(self.head);
        for version in self.changes(key, 0, until).take(MAX_VERSIONS) {
            let version = version?;
            if wanted(&version) {
                return self.object(key, version.record.revision);
            }
            until = version.record.revision - 1;
        }
        // The event of the oldest retained version may be pruned.
        Ok(self.object(key, until)?.filter(|it| !it.is_terminating()))
    }

    /// Whether the object has done its work, by now or before its deletion began. The deletion itself also ends a pod.
    pub fn has_completed(&self, kind: &Kind, object: &Arc<Object>) -> Read<bool> {
        Ok(kind
            .strategy
            .restore()
            .has_completed(&self.last(object, Version::is_alive)?.to_value()))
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
        let recorded = retained(self.store.event_at(revision))?.flatten();
        let recorded = recorded.filter(|recorded| recorded.first <= revision);
        Ok(recorded.map(|recorded| self.remember(recorded)))
    }

    fn remember(&self, event: Envelope) -> Arc<Envelope> {
        let (event, mut cache) = (Arc::new(event), self.cache.borrow_mut());
        if cache.changes > MAX_CACHED_CHANGES {
            *cache = Cache::default();
        }
        let records = event.happened.changes();
        cache.changes += records.len() + 1;

        cache.events.insert(event.last, event.clone());
        event
    }
}
