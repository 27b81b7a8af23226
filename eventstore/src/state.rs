//! The replicated state: the current objects, the sessions and the retained outcomes.
//!
//! `View` is a persistent value: cloning copies pointers, so a reader holds a whole consistent state at one revision without a lock.
//! `State` is owned by apply, and adds the retained outcomes to the view.

use crate::node_index::NodeIndex;
use crate::outcome::Outcomes;
use crate::table::Table;
use crate::{Digest, Event, Key, Object, Position, Retain, Retention, Settings, Text, Time};
use imbl::OrdMap;
use std::ops::Bound;
use std::sync::Arc;
use uuid::Uuid;

/// The log's level that this program writes and the highest it can apply.
pub const MAX_SUPPORTED_VERSION: u32 = 11;

/// From this level on, a shorter grace period is recorded even if it does not bring the deletion time forward.
pub const VERSION_LATE_GRACE: u32 = 3;

/// From this level on, a round records a digest of its decisions.
pub const VERSION_ROUND_DIGEST: u32 = 4;

/// From this level on, a proposal can name the uid of an object that it creates.
pub const VERSION_CHOSEN_UID: u32 = 5;

/// From this level on, the log and the archive can hold a recovery key's records, and released volumes are kept for a time.
pub const VERSION_RECOVERY: u32 = 6;

/// From this level on, the log can hold the retention policy, renewals of Leases, steps of the clock and mirrored changes, and history is stored packed
/// and indexed.
pub const VERSION_RETENTION: u32 = 7;

/// From this level on, an archive has an identity, an owner and branches, servers store each other's acknowledgements and can change their
/// addresses, and a proposal can expect a retention policy.
pub const VERSION_OWNERSHIP: u32 = 8;
/// Events have facts, objects return with their uids, and a pending deletion can be cancelled.
pub const VERSION_FACTS: u32 = 8;

/// From this level on, a recovered cluster records which pods of its predecessor may still run.
pub const VERSION_HANDOVER: u32 = 9;

/// From this level on, the log records which member has a recovery key that nobody has collected.
pub const VERSION_KEY_CUSTODY: u32 = 11;
/// From this level on, Nodes report the routes that overlap the cluster's address ranges.
pub const VERSION_RANGE_CONFLICTS: u32 = 11;
/// From this level on, the log holds the cluster's settings.
pub const VERSION_CLUSTER_SETTINGS: u32 = 11;
/// From this level on, the log records new leaders, and servers that go or return.
pub const VERSION_SERVER_EVENTS: u32 = 11;
/// From this level on, objects can have the fields and values of Kubernetes 1.38 that release 0.6 refuses, drops or misreads.
pub const VERSION_KUBERNETES_1_38: u32 = 11;

/// A consistent snapshot of the state at one revision. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct View {
    pub cluster: Uuid,
    /// The format level; 0 before bootstrap.
    pub level: u32,
    /// The revision of the last change.
    pub revision: u64,
    /// The digest of the last event.
    pub digest: Digest,
    /// The log's continuous clock at the last entry. See [`Self::time`] for calendar time.
    pub clock: Time,
    /// The last entry applied.
    pub position: Position,
    /// The revision of the last `round` event, which replaces `Cause::THIS_ROUND`.
    pub round: u64,
    /// How far back history reaches.
    pub retention: Arc<Retention>,
    pub settings: Arc<Settings>,
    resources: OrdMap<Text, Table>,
    by_node: NodeIndex,
    sessions: OrdMap<Text, Session>,
}

/// An agent's session with a server. Its epoch fences the node's earlier sessions.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Session {
    pub server: Text,
    /// The revision of the event that opened it.
    pub epoch: u64,
    /// On the continuous clock, as `lost` is.
    pub opened: Time,
    /// When it was lost; None while it is open.
    pub lost: Option<Time>,
}

impl View {
    /// Calendar time at the last entry.
    pub fn time(&self) -> Time {
        self.clock.plus_ms(self.settings.calendar.offset_ms())
    }

    /// Whether plain renewals of Leases are recorded so that they can expire.
    pub fn expires_renewals(&self) -> bool {
        let policy = self.settings.policy.as_ref();
        policy.is_some_and(|policy| policy.renewals != Retain::Forever)
    }

    pub fn get(&self, key: &Key) -> Option<&Arc<Object>> {
        self.resources.get(&key.resource)?.get(key)
    }

    /// A resource's objects, ordered by namespace and name, optionally limited to one namespace.
    pub fn list<'a>(
        &'a self,
        resource: &str,
        namespace: Option<&str>,
    ) -> impl Iterator<Item = &'a Arc<Object>> + 'a {
        let from = (Text::from(namespace.unwrap_or("")), Text::from(""));
        let namespace = namespace.map(Text::from);
        self.range(resource, Bound::Included(from))
            .take_while(move |object| {
                namespace
                    .as_ref()
                    .is_none_or(|namespace| object.key.namespace == *namespace)
            })
    }

    /// A resource's objects from a (namespace, name) bound on, for paginated lists.
    pub fn range<'a>(
        &'a self,
        resource: &str,
        from: Bound<(Text, Text)>,
    ) -> impl Iterator<Item = &'a Arc<Object>> + use<'a> {
        let table = self.resources.get(resource);
        table.map(|table| table.range(from)).into_iter().flatten()
    }

    /// At least the objects that meet all the requirements, in order, after a (namespace, name), and optionally in `only` that namespace.
    pub fn labelled<'a>(
        &'a self,
        resource: &str,
        requirements: &'a [crate::AnyLabel],
        only: Option<&'a str>,
        after: (Text, Text),
    ) -> impl Iterator<Item = &'a Arc<Object>> + use<'a> {
        self.resources
            .get(resource)
            .map(|it| it.labelled(requirements, only, after))
            .into_iter()
            .flatten()
    }

    /// The pods that are bound to a node, in order, after a (namespace, name).
    pub fn pods_on(&self, node: Text, after: (Text, Text)) -> impl Iterator<Item = &Arc<Object>> {
        self.by_node
            .after(node, after)
            .filter_map(|key| self.get(&key))
    }

    /// How many objects a resource has: exact, without walking them.
    pub fn count(&self, resource: &str) -> usize {
        self.resources.get(resource).map_or(0, Table::count)
    }

    /// The revision of the last change to a resource; 0 when it never had one.
    pub fn last_change(&self, resource: &str) -> u64 {
        self.resources
            .get(resource)
            .map_or(0, |table| table.revision)
    }

    /// The resources that have or had objects.
    pub fn resources(&self) -> impl Iterator<Item = &Text> {
        self.resources.keys()
    }

    /// Every object, hidden ones too, in the order of keys.
    pub fn objects(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.resources
            .values()
            .flat_map(|table| table.range(Bound::Unbounded))
    }

    pub fn session(&self, node: &str) -> Option<&Session> {
        self.sessions.get(node)
    }

    pub fn sessions(&self) -> impl Iterator<Item = (&Text, &Session)> {
        self.sessions.iter()
    }

    pub(crate) fn put(&mut self, object: Arc<Object>) {
        let key = object.key.clone();
        self.change(&key, |_| object);
    }

    /// As [`Table::change`].
    pub(crate) fn change(
        &mut self,
        key: &Key,
        make: impl FnOnce(Option<&Object>) -> Arc<Object>,
    ) -> (Option<Arc<Object>>, Arc<Object>) {
        let table = match self.resources.get_mut(&key.resource) {
            Some(table) => table,
            None => self.resources.entry(key.resource.clone()).or_default(),
        };
        let (before, after) = table.change(key, make);
        self.by_node.update(key, before.as_deref(), Some(&after));
        (before, after)
    }

    pub(crate) fn remove(&mut self, key: &Key, revision: u64) -> Option<Arc<Object>> {
        let removed = self.resources.get_mut(&key.resource)?.remove(key, revision);
        self.by_node.update(key, removed.as_deref(), None);
        removed
    }

    /// Makes this view equal to `newer` by replaying the events between the two.
    fn catch_up(&mut self, newer: &Self, events: &[Arc<Event>]) {
        for folded in events.iter().flat_map(|event| &event.objects) {
            match &folded.after {
                Some(object) => self.put(object.clone()),
                None => {
                    self.remove(&folded.key, folded.revision);
                }
            }
        }
        *self = Self {
            resources: std::mem::take(&mut self.resources),
            by_node: std::mem::take(&mut self.by_node),
            ..newer.clone()
        };
    }

    pub(crate) fn end_sessions(&mut self) {
        self.sessions.clear();
    }

    pub(crate) fn set_session(&mut self, node: Text, session: Session) {
        self.sessions.insert(node, session);
    }
}

/// The state machine: the current view and the retained outcomes.
#[derive(Clone, Debug, Default)]
pub struct State {
    view: View,
    pub(crate) outcomes: Outcomes,
    /// Overrides [`MAX_SUPPORTED_VERSION`], so that upgrade tests can imitate an older binary.
    max_supported_version: Option<u32>,
}

impl State {
    /// Rebuilds the state from stored parts. `last_changes` gives each resource's last revision, which after a deletion is higher
    /// than that of any current object.
    pub fn restore(
        mut view: View,
        objects: impl IntoIterator<Item = Object>,
        last_changes: impl IntoIterator<Item = (Text, u64)>,
        sessions: impl IntoIterator<Item = (Text, Session)>,
        outcomes: Outcomes,
    ) -> Self {
        for object in objects {
            view.put(Arc::new(object));
        }
        for (resource, revision) in last_changes {
            let table = view.resources.entry(resource).or_default();
            table.revision = table.revision.max(revision);
        }
        view.sessions.extend(sessions);
        Self {
            view,
            outcomes,
            max_supported_version: None,
        }
    }

    /// Sets the highest level that this state accepts.
    #[must_use]
    pub fn with_max_supported_version(self, level: u32) -> Self {
        Self {
            max_supported_version: Some(level),
            ..self
        }
    }

    /// The highest level that this state accepts.
    pub fn max_supported_version(&self) -> u32 {
        self.max_supported_version.unwrap_or(MAX_SUPPORTED_VERSION)
    }

    pub fn view(&self) -> &View {
        &self.view
    }

    pub(crate) fn view_mut(&mut self) -> &mut View {
        &mut self.view
    }

    /// Double buffering: brings `earlier`, a view with no readers left, up to date with `events` and continues in it. The current
    /// view is left to its readers. Changing a shared view would copy the tree nodes on each change's path, which costs more than
    /// making every change twice.
    pub fn reuse_view(&mut self, mut earlier: View, events: &[Arc<Event>]) {
        earlier.catch_up(&self.view, events);
        self.view = earlier;
    }

    /// Records that an entry without proposals (a blank or membership entry) was applied.
    pub fn advance(&mut self, position: Position) {
        self.view.position = position;
    }

    /// A proposal's outcome, if it is cached.
    pub fn outcome(&self, id: crate::ProposalId) -> Option<&crate::Outcome> {
        self.outcomes.get(id).map(|kept| &kept.outcome)
    }

    pub fn outcomes(&self) -> &Outcomes {
        &self.outcomes
    }

    pub fn outcomes_mut(&mut self) -> &mut Outcomes {
        &mut self.outcomes
    }
}
