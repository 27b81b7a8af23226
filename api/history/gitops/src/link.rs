//! Checks that a write belongs to the manager that its object names, because anybody can write such a name.
//!
//! The link counts if the manager was syncing or being deleted, its status lists the object before or after that, and the writer is
//! the controller that reports this status.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use eventstore::{Actor, Certainty, Intent, Key, Object, Text};
use past::operation::HelmRecord;
use past::{Read, Reader, SERVICE_ACCOUNT, Version, owners, retained};
use serde_json::Value;

use crate::adapter::{Adapter, Listed, Name};
use crate::argo::{self, APPLICATIONS, PROJECTS, SETS};
use crate::flux::{Flux, RELEASES};
use crate::manager::Manager;
use crate::origin::{self, Origin, Sync};
use crate::source::Source;
use crate::tools::{ADAPTERS, adapter_of, is_manager};
use crate::versions::Versions;

/// Managers that manage each other, as an Application of Applications does.
const MAX_DEPTH: usize = 8;
/// The versions of a manager on either side of a write that are searched for the object, and for a report by the writer.
const MAX_NEARBY: usize = 32;
/// The managers that are searched for one that lists a Secret.
const MAX_MANAGERS: usize = 10_000;

/// A write, and the manager that it belongs to.
#[derive(Clone)]
pub struct Link {
    pub tool: &'static str,
    pub kind: &'static str,
    /// Its namespace is empty if the manager was not found, and the object does not give it.
    pub key: Key,
    /// The manager at the time. None if its work is unknown.
    pub manager: Option<Arc<Manager>>,
    pub work: Work,
    /// What the sync applied, with the revisions of the sync before.
    pub sources: Vec<Source>,
    pub origin: Origin,
    /// The link of the origin's edit or deletion, if another manager made that.
    pub above: Option<Box<Link>>,
}

/// What a manager was doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// `start` is the manager's revision at which the sync began. For an ApplicationSet, it is that of the edit or else of the write.
    Sync {
        start: u64,
    },
    Deletion,
    Unknown(Unknown),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unknown {
    /// The manager is in another cluster, or a mirror does not record its kind.
    NotInCluster,
    HistoryExpired,
}

impl Link {
    /// This link, and those above it.
    pub fn chain(&self) -> impl Iterator<Item = &Link> {
        std::iter::successors(Some(self), |link| link.above.as_deref())
    }

    /// The last of the chain, whose origin is a commit or a person.
    pub fn top(&self) -> &Link {
        self.chain().last().unwrap_or(self)
    }

    /// The origin, if that is an edit of another object than the manager, such as its GitRepository.
    pub fn edit_of_input(&self) -> Option<&Version> {
        match &self.origin {
            Origin::Edit(edit) if edit.record.key != self.key => Some(edit),
            _ => None,
        }
    }

    /// False if only the manager's name is known.
    pub fn is_checked(&self) -> bool {
        self.manager.is_some()
    }
}

/// Finds the links of writes. It is meant for one request, and caches the managers that it reads.
pub struct Links {
    versions: Versions,
    installations: OnceCell<Installations>,
    /// By the manager and one of its revisions in the sync.
    syncs: RefCell<BTreeMap<(Key, u64), Arc<Sync>>>,
    /// The managers and users of which the user is known to report that manager's status.
    reporters: RefCell<BTreeSet<(Key, Text)>>,
    /// The manager that the last checked link led to.
    last_manager: RefCell<Option<Key>>,
}

/// Argo CD as the present cluster has it.
struct Installations {
    namespaces: BTreeSet<Text>,
    label_keys: Vec<String>,
}

impl Links {
    pub fn new(reader: &Reader) -> Self {
        Self {
            versions: Versions::new(reader.clone()),
            installations: OnceCell::new(),
            syncs: RefCell::default(),
            reporters: RefCell::default(),
            last_manager: RefCell::default(),
        }
    }

    /// Whether a write can have a link. It reads nothing.
    pub fn may_have(write: &Version) -> bool {
        if write.event.intent == Intent::Status || write.is_baseline() || write.is_restore() {
            return false;
        }
        is_application_deletion(write) || ADAPTERS.iter().any(|it| may_be_for(*it, write))
    }

    /// The link of a write. None if it has none, or if the check fails.
    pub fn of(&self, write: &Version) -> Read<Option<Link>> {
        self.follow(write, 0)
    }

    /// The same for the change that has this revision.
    pub fn at(&self, key: &Key, revision: u64) -> Read<Option<Link>> {
        let mut versions = self
            .versions
            .reader
            .lineage(key, revision, revision.saturating_sub(1));
        match versions.next().transpose()? {
            Some(write) => self.of(&write),
            None => Ok(None),
        }
    }

    /// The keys of the managers that an object names, whether they exist or not.
    pub fn names(&self, object: &Value) -> Vec<Name> {
        let all = ADAPTERS
            .iter()
            .flat_map(|it| it.names(object, &self.installations().label_keys));
        all.flat_map(|name| self.placed(&name, None)).collect()
    }

    /// What the manager of a link listed before, during and after that work.
    pub fn listed(&self, link: &Link) -> Read<BTreeSet<Listed>> {
        let mut listed = BTreeSet::new();
        if let Some(manager) = &link.manager {
            self.any_nearby(manager, |version| {
                listed.extend(version.listed());
                false
            })?;
        }
        Ok(listed)
    }

    fn follow(&self, write: &Version, depth: usize) -> Read<Option<Link>> {
        if !Self::may_have(write) {
            return Ok(None);
        }
        let Some(change) = retained(self.versions.reader.change(&write.record))? else {
            return Ok(None);
        };
        // The later steps of a deletion belong to its start.
        if change.before.as_ref().is_some_and(|it| it.is_terminating()) {
            return Ok(None);
        }

        let write = Write {
            version: write,
            before: change.before.as_deref().map(Object::to_value),
            after: change.after.as_deref().map(Object::to_value),
        };
        if write.is_report_of_manager() {
            return Ok(None);
        }
        let Some(mut link) = self.find(&write)? else {
            return Ok(None);
        };

        if let Origin::Edit(cause) | Origin::Deletion(cause) = &link.origin
            && depth < MAX_DEPTH
        {
            link.above = self.follow(cause, depth + 1)?.map(Box::new);
        }
        Ok(Some(link))
    }

    fn find(&self, write: &Write) -> Read<Option<Link>> {
        if let Some(link) = self.of_deleted_set(write)? {
            return Ok(Some(link));
        }

        let mut unknown = None;
        for adapter in ADAPTERS
            .into_iter()
            .filter(|it| may_be_for(*it, write.version))
        {
            for name in adapter.names(write.object(), &self.installations().label_keys) {
                match self.check_name(&name, write)? {
                    Some(link) if link.is_checked() => return Ok(Some(link)),
                    Some(link) if is_by(adapter, write.version) => unknown = unknown.or(Some(link)),
                    Some(_) | None => {}
                }
            }
        }

        Ok(self.of_secret(write)?.or(unknown))
    }

    fn check_name(&self, name: &Name, write: &Write) -> Read<Option<Link>> {
        let mut why = Some(Unknown::NotInCluster);
        for Name { key, .. } in self.placed(name, write.version.user()) {
            match retained(self.versions.during(&key, write.version))? {
                Some(Some(manager)) => {
                    if let Some(link) = self.check(&manager, write)? {
                        return Ok(Some(link));
                    }
                    why = None;
                }
                Some(None) => {}
                None => why = why.and(Some(Unknown::HistoryExpired)),
            }
        }

        let unknown = why.zip(adapter_of(&name.key.resource));
        Ok(unknown.map(|(why, (adapter, kind))| Link {
            tool: adapter.tool(),
            kind,
            key: name.key.clone(),
            manager: None,
            work: Work::Unknown(why),
            sources: Vec::new(),
            origin: Origin::Unknown,
            above: None,
        }))
    }

    fn check(&self, manager: &Arc<Manager>, write: &Write) -> Read<Option<Link>> {
        let is_working = manager.is_terminating || manager.is_syncing();
        if !is_working
            || !self.any_nearby(manager, |it| it.lists(write.object()))?
            || !self.is_reporter(manager, write.version)?
        {
            return Ok(None);
        }

        self.last_manager.replace(Some(manager.key.clone()));
        // A sync that was running when the deletion began may still apply objects.
        if manager.is_terminating && !(manager.is_syncing() && write.version.is_alive()) {
            let origin = origin::of_deletion(&self.versions.reader, manager)?;
            return Ok(Some(link(manager, Work::Deletion, Vec::new(), origin)));
        }

        let sync = self.sync(manager, write)?;
        let origin = origin::of_write(&self.versions.reader, manager, &sync, write)?;
        let work = Work::Sync { start: sync.start };
        Ok(Some(link(manager, work, sync.sources.clone(), origin)))
    }

    fn sync(&self, manager: &Arc<Manager>, write: &Write) -> Read<Arc<Sync>> {
        if manager.key.resource == SETS {
            return Ok(Arc::new(Sync::of_set(
                &self.versions,
                manager,
                write.version,
            )?));
        }

        let place = (manager.key.clone(), manager.revision);
        if let Some(known) = self.syncs.borrow().get(&place) {
            return Ok(known.clone());
        }
        let sync = Arc::new(Sync::around(&self.versions, manager)?);
        self.syncs.borrow_mut().insert(place, sync.clone());
        Ok(sync)
    }

    /// The garbage collector deletes the Applications of a deleted ApplicationSet, which may be gone by then.
    fn of_deleted_set(&self, write: &Write) -> Read<Option<Link>> {
        if !is_application_deletion(write.version) {
            return Ok(None);
        }
        let names = argo::ArgoCd.names(write.object(), &[]);
        let Some(name) = names.iter().find(|it| it.key.resource == SETS) else {
            return Ok(None);
        };
        let now = retained(self.versions.during(&name.key, write.version))?;
        if now.is_none_or(|now| now.is_some_and(|set| !set.is_terminating)) {
            return Ok(None);
        }

        let reader = &self.versions.reader;
        let Some(last) =
            reader.newest(&name.key, write.version.record.revision, Version::is_alive)?
        else {
            return Ok(None);
        };
        let owner = owners::controller(write.object()).map(|it| &it["uid"]);
        let set = Manager::new(&last).filter(|it| owner.is_some_and(|uid| uid == it.uid()));
        let Some(set) = set.filter(|it| it.lists(write.object())) else {
            return Ok(None);
        };

        let origin = reader
            .deletion(&last)?
            .map_or(Origin::Unknown, Origin::Deletion);
        Ok(Some(link(
            &Arc::new(set),
            Work::Deletion,
            Vec::new(),
            origin,
        )))
    }

    /// A Secret's annotations are encrypted or not recorded, and Helm's record names no HelmRelease.
    fn of_secret(&self, write: &Write) -> Read<Option<Link>> {
        let key = &write.version.record.key;
        if key.resource != "secrets" {
            return Ok(None);
        }

        if HelmRecord::of(key).is_some() && may_be_for(&Flux, write.version) {
            return self.search(RELEASES, &key.namespace, write);
        }
        if may_be_by(&argo::ArgoCd, write.version) {
            return self.search(APPLICATIONS, &key.name, write);
        }
        Ok(None)
    }

    /// The link to the manager that passes the check, among those of a resource whose JSON has the text `part`.
    fn search(&self, resource: &str, part: &str, write: &Write) -> Read<Option<Link>> {
        let last = self.last_manager.borrow().clone();
        if let Some(key) = last.filter(|it| it.resource == resource)
            && let Some(manager) = retained(self.versions.during(&key, write.version))?.flatten()
            && let Some(link) = self.check(&manager, write)?
        {
            return Ok(Some(link));
        }

        let reader = &self.versions.reader;
        let all = Key::new(resource, "", "");
        let then = retained(reader.list_at(&all, write.version.record.revision, MAX_MANAGERS))?;
        let now = reader.view();
        let all = then.iter().flatten().chain(now.list(resource, None));
        let naming = all.filter(|it| past::desired::contains(it, part));

        for key in BTreeSet::from_iter(naming.map(|it| &it.key)) {
            if let Some(manager) = retained(self.versions.during(key, write.version))?.flatten()
                && let Some(link) = self.check(&manager, write)?
            {
                return Ok(Some(link));
            }
        }
        Ok(None)
    }

    /// Whether `wanted` passes this version of a working manager, one since just before the work began, or one until its result is reported.
    fn any_nearby(
        &self,
        manager: &Arc<Manager>,
        mut wanted: impl FnMut(&Manager) -> bool,
    ) -> Read<bool> {
        if wanted(manager) {
            return Ok(true);
        }
        let is_working = |it: &Manager| it.is_terminating || it.is_syncing();

        let mut earlier = manager.clone();
        for _ in 0..MAX_NEARBY {
            let previous =
                retained(self.versions.at(&manager.key, earlier.revision - 1))?.flatten();
            let Some(previous) = previous.filter(|it| it.uid() == manager.uid()) else {
                break;
            };
            if wanted(&previous) {
                return Ok(true);
            }
            if !is_working(&previous) {
                break;
            }
            earlier = previous;
        }

        let mut later = manager.clone();
        for _ in 0..MAX_NEARBY {
            let Some(next) = self.versions.next(&later)? else {
                break;
            };
            // Flux reports the end in its conditions, and then its inventory in another write of the status.
            let is_rest_of_report = !is_working(&next) && next.generation() == later.generation();
            if !is_working(&later) && !is_rest_of_report {
                break;
            }
            if wanted(&next) {
                return Ok(true);
            }
            later = next;
        }
        Ok(false)
    }

    /// Whether the writer also writes to the manager, as its controller does. A mirror that is not sure of the writer cannot tell.
    fn is_reporter(&self, manager: &Manager, write: &Version) -> Read<bool> {
        let Some(user) = authenticated(write) else {
            return Ok(true);
        };
        let pair = (manager.key.clone(), user.clone());
        if self.reporters.borrow().contains(&pair) {
            return Ok(true);
        }

        let reader = &self.versions.reader;
        // Without the controller's client name, the user is the only evidence, and must be certain.
        let has_client = may_be_by(manager.adapter, write);
        let is_report = |it: &Version| {
            may_be_by(manager.adapter, it)
                && authenticated(it).map_or(has_client, |other| other == user)
        };
        let mut is_found = false;
        for version in reader
            .lineage(&manager.key, manager.revision, 0)
            .take(MAX_NEARBY)
        {
            is_found = is_report(&version?);
            if is_found {
                break;
            }
        }

        let mut revision = manager.revision;
        for _ in 0..MAX_NEARBY {
            if is_found {
                break;
            }
            let Some(next) = reader.first_change(&manager.key, revision)? else {
                break;
            };
            is_found = is_report(&next);
            revision = next.record.revision;
        }

        if is_found {
            self.reporters.borrow_mut().insert(pair);
        }
        Ok(is_found)
    }

    /// A name without a namespace in each namespace where Argo CD may be installed: first that of the writer's account.
    fn placed(&self, name: &Name, writer: Option<Text>) -> Vec<Name> {
        if !name.key.namespace.is_empty() {
            return vec![name.clone()];
        }

        let account = writer
            .as_deref()
            .and_then(|it| it.strip_prefix(SERVICE_ACCOUNT));
        let own = account.and_then(|it| it.split(':').next());
        let known = self.installations().namespaces.iter().map(|it| &**it);
        let namespaces = own.into_iter().chain(known.filter(|it| Some(*it) != own));
        let place = |namespace: &str| Name {
            key: Key::new(APPLICATIONS, namespace, name.key.name.clone()),
            is_ambiguous: name.is_ambiguous,
        };
        namespaces.map(place).collect()
    }

    fn installations(&self) -> &Installations {
        self.installations.get_or_init(|| {
            let view = self.versions.reader.view();
            let projects = view.list(PROJECTS, None).map(|it| it.key.namespace.clone());
            let mut namespaces = BTreeSet::from_iter(projects);
            // The default, for a time whose installation has been removed since.
            namespaces.insert("argocd".into());

            let settings = namespaces.iter().filter_map(|namespace| {
                view.get(&Key::new("configmaps", namespace.clone(), "argocd-cm"))
            });
            let label_keys = settings.filter_map(|it| argo::label_key(&it.to_value()));
            Installations {
                label_keys: label_keys.collect(),
                namespaces,
            }
        })
    }
}

/// A write with its object. At least one side is present.
pub(crate) struct Write<'a> {
    pub version: &'a Version,
    pub before: Option<Value>,
    pub after: Option<Value>,
}

impl Write<'_> {
    /// An Application has no status subresource, so its controller's reports are updates too.
    fn is_report_of_manager(&self) -> bool {
        let (Some(before), Some(after)) = (&self.before, &self.after) else {
            return false;
        };
        is_manager(&self.version.record.key.resource)
            && self.version.is_alive()
            && before["spec"] == after["spec"]
            && before["metadata"]["labels"] == after["metadata"]["labels"]
    }

    fn object(&self) -> &Value {
        let side = self.after.as_ref().or(self.before.as_ref());
        side.unwrap_or(&Value::Null)
    }
}

fn link(manager: &Arc<Manager>, work: Work, sources: Vec<Source>, origin: Origin) -> Link {
    Link {
        tool: manager.tool(),
        kind: manager.kind,
        key: manager.key.clone(),
        manager: Some(manager.clone()),
        work,
        sources,
        origin,
        above: None,
    }
}

fn is_application_deletion(write: &Version) -> bool {
    write.record.key.resource == APPLICATIONS && !write.is_alive()
}

/// Whether the client or the field manager is one of the tool's controllers.
pub(crate) fn is_by(adapter: &dyn Adapter, write: &Version) -> bool {
    let Some((_, client)) = write.identity() else {
        return false;
    };
    adapter.is_controller(&client) || write.manager().is_some_and(|it| adapter.is_controller(&it))
}

/// The same, or a mirror knows nothing of the writer, as is usual for a deletion.
fn may_be_by(adapter: &dyn Adapter, write: &Version) -> bool {
    let is_anonymous = write
        .identity()
        .is_some_and(|(user, client)| user.is_empty() && client.is_empty());
    is_anonymous || is_by(adapter, write)
}

/// Whether the write is worth the check. A deletion has no field manager, and Helm's library sends no client name.
fn may_be_for(adapter: &dyn Adapter, write: &Version) -> bool {
    let is_deletion_by_account =
        !write.is_alive() && write.is_by_service_account() && authenticated(write).is_some();
    is_deletion_by_account || may_be_by(adapter, write)
}

/// The user who sent the request, before any impersonation. None if that is not certain.
pub(crate) fn authenticated(write: &Version) -> Option<Text> {
    if matches!(&write.event.actor, Actor::Mirrored(it) if it.certainty != Certainty::Exact) {
        return None;
    }
    match &*write.event.actor.as_local() {
        Actor::User {
            user, impersonator, ..
        } => Some(impersonator.as_ref().unwrap_or(user).clone()),
        _ => None,
    }
}
