//! Sends each node its pods, the objects that they refer to, and the orders for its volumes: first a snapshot, and then each change.
//!
//! One task follows the fold for all sessions of this server, so a thousand nodes cost one reading of each event and not a thousand.

use super::handover::holds::Holds;
use super::outbound::message;
use super::own_node::{self, NODES};
use super::pods::{PODS, referable, references};
use super::report::Reports;
use super::tags;
use super::unreadable_secrets::{RETRY, Unreadable};
use super::volumes::{self, CLAIMS, VOLUMES};
use agent_protocol::proto::{
    Object as ObjectMessage, PodAssigned, PodRemoved, ServerMessage, SnapshotEnd,
    server_message::Kind,
};
use apiserver::access_log::{self, AccessLog};
use apiserver::secrets::{OpenFailure, Secrets};
use eventstore::{Folded, Key, Object, View};
use eventstore_disk::Events;
use replica::Replica;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};

/// The most new sessions that may wait for their snapshot.
pub(super) const FOLLOWS_MAX: usize = 8_192;
/// The most events in one batch.
const BATCH_MAX: usize = 256;
const WATCH_RETRY: Duration = Duration::from_millis(500);
const HOLD_INTERVAL: Duration = Duration::from_millis(500);

/// A request to send a node's objects to a new session.
pub(super) struct Follow {
    pub node: String,
    pub epoch: u64,
    pub wants_own_node: bool,
    /// The tags of the objects that the agent has already, which the snapshot may leave out.
    pub held: BTreeSet<u64>,
    pub sender: mpsc::Sender<ServerMessage>,
    pub reports: Reports,
    /// Set to true to end the session.
    pub end: watch::Sender<bool>,
}

/// A session that has had its snapshot.
struct Session {
    epoch: u64,
    wants_own_node: bool,
    sender: mpsc::Sender<ServerMessage>,
    reports: Reports,
    end: watch::Sender<bool>,
    /// The revision of its snapshot.
    snapshot_revision: u64,
    /// Its pods, each with the objects that it refers to.
    pods: BTreeMap<Key, Box<[Key]>>,
    /// How many of its pods refer to an object.
    refers: BTreeMap<Key, usize>,
    /// The Secrets that could not be decrypted, and so have not been sent.
    unreadable: BTreeMap<Key, Unreadable>,
}

#[derive(Default)]
struct Router {
    secrets: Secrets,
    access_log: AccessLog,
    sessions: BTreeMap<String, Session>,
    /// The nodes whose pods refer to an object.
    referrers: BTreeMap<Key, BTreeSet<String>>,
    /// When to try the unreadable Secrets again, if there are any.
    retry_at: Option<Instant>,
    /// How many sessions of each node were closed because this server lacks a key.
    closed_for_key: BTreeMap<String, usize>,
    holds: Holds,
}

pub async fn run(
    replica: Replica,
    (secrets, access_log): (Secrets, AccessLog),
    mut follows: mpsc::Receiver<Follow>,
) {
    let mut router = Router {
        secrets,
        access_log,
        ..Router::default()
    };
    let mut events = from_now(&replica).await;
    let mut review_at = Instant::now();

    loop {
        tokio::select! {
            biased;
            follow = follows.recv() => match follow {
                Some(follow) => router.follow(&replica.view(), follow),
                None => return,
            },
            () = sleep_until(router.retry_at.unwrap_or_else(Instant::now)), if router.retry_at.is_some() => router.retry_secrets(&replica),
            () = sleep_until(review_at), if router.holds.is_active() => {
                for (node, hold) in router.holds.review(&replica.view(), replica.now()) {
                    router.send(&node, Kind::PodHold(hold));
                }
                review_at = Instant::now() + HOLD_INTERVAL;
            }
            batch = events.next_batch(BATCH_MAX) => match batch {
                Ok(batch) => {
                    for event in batch {
                        event.objects.iter().for_each(|folded| router.fold(&replica, folded));
                    }
                }
                Err(error) => {
                    // Events may have been missed, so every session needs a new snapshot.
                    tracing::warn!(%error, "failed to watch events; closing the agents' sessions");
                    router.end_all();
                    events = from_now(&replica).await;
                }
            },
        }
    }
}

/// Watches the events after the current revision. That is never pruned, so only the limit on watches causes a retry.
async fn from_now(replica: &Replica) -> Events {
    loop {
        match replica.store().all_events(replica.view().revision) {
            Ok(events) => return events,
            Err(error) => tracing::warn!(%error, "failed to start watching events; retrying"),
        }
        sleep(WATCH_RETRY).await;
    }
}

impl Router {
    /// Sends the snapshot: the node's pods as of the view, and the objects that they refer to.
    fn follow(&mut self, view: &View, follow: Follow) {
        self.remove_session(&follow.node);
        let node = follow.node.clone();
        let session = Session {
            epoch: follow.epoch,
            wants_own_node: follow.wants_own_node,
            sender: follow.sender,
            reports: follow.reports,
            end: follow.end,
            snapshot_revision: view.revision,
            pods: BTreeMap::new(),
            refers: BTreeMap::new(),
            unreadable: BTreeMap::new(),
        };
        self.sessions.insert(node.clone(), session);

        if follow.wants_own_node {
            let stored = view
                .get(&Key::node_object(node.as_str()))
                .map(AsRef::as_ref);
            self.send(&node, own_node::message(&node, stored, view.revision));
        }
        for order in volumes::orders_of(view, &node) {
            self.send(&node, Kind::VolumeOrder(order));
        }

        let mut unchanged_pods = Vec::new();
        for pod in view.pods_on(node.as_str().into(), Default::default()) {
            let tag = tags::of_stored(pod);
            // The agent may drop an object that none of its pods needs, so a new pod comes with its objects.
            if follow.held.contains(&tag) {
                self.prepare(view, &node, pod, &follow.held);
                unchanged_pods.push(tag);
            } else {
                self.assign(view, &node, pod);
            }
        }

        self.send(
            &node,
            Kind::SnapshotEnd(SnapshotEnd {
                revision: view.revision,
                unchanged_pods,
            }),
        );
    }

    fn fold(&mut self, replica: &Replica, folded: &Folded) {
        if self.sessions.is_empty() {
            return;
        }

        if &*folded.key.resource == NODES {
            self.fold_node(folded);
        }

        if &*folded.key.resource == PODS {
            let pod = folded.after.as_ref().or(folded.before.as_ref());
            let Some(pod) = pod.filter(|pod| self.needs_revision(&pod.node, folded.revision))
            else {
                return;
            };
            if folded.after.is_some() {
                self.assign(&replica.view(), &pod.node, pod);
            } else {
                self.unassign(&pod.node, &folded.key);
                self.send(&pod.node, Kind::PodRemoved(removed(pod, folded.revision)));
            }
        } else if referable(&folded.key.resource) {
            for node in self.referrers.get(&folded.key).cloned().unwrap_or_default() {
                if self.needs_revision(&node, folded.revision) {
                    self.send_object(&node, &folded.key, folded.after.as_ref(), folded.revision);
                    if &*folded.key.resource == CLAIMS {
                        self.follow_claim(&replica.view(), &node, &folded.key);
                    }
                }
            }
            if &*folded.key.resource == VOLUMES
                && let Some((node, order)) = volumes::new_order(folded)
                && self.needs_revision(&node, folded.revision)
            {
                self.send(&node, Kind::VolumeOrder(order));
            }
        }
    }

    fn fold_node(&mut self, folded: &Folded) {
        let (node, revision) = (folded.key.name.as_str(), folded.revision);
        let is_wanted = (self.sessions.get(node)).is_some_and(|session| session.wants_own_node);
        if is_wanted && self.needs_revision(node, revision) && own_node::has_changed(folded) {
            self.send(
                node,
                own_node::message(node, folded.after.as_deref(), revision),
            );
        }
    }

    /// A claim has changed, so its pods may refer to another volume.
    fn follow_claim(&mut self, view: &View, node: &str, claim: &Key) {
        let session = self.sessions.get(node);
        let pods = session.into_iter().flat_map(|session| &session.pods);
        let users = pods.filter(|(_, refers)| refers.contains(claim));
        let users: Vec<_> = users
            .map(|(pod, refers)| (pod.clone(), BTreeSet::from_iter(refers.iter().cloned())))
            .collect();
        for (pod, mut refers) in users {
            refers.retain(|key| &*key.resource != VOLUMES);
            self.refer(view, node, pod, refers, &BTreeSet::new());
        }
    }

    /// Whether the node has a session whose snapshot is older than this revision.
    fn needs_revision(&self, node: &str, revision: u64) -> bool {
        self.sessions
            .get(node)
            .is_some_and(|session| session.snapshot_revision < revision)
    }

    /// Sends the objects that a pod needs, and its hold, which must arrive before the pod.
    fn prepare(&mut self, view: &View, node: &str, pod: &Object, held: &BTreeSet<u64>) {
        self.refer(view, node, pod.key.clone(), references(pod), held);
        if let Some(hold) = self.holds.assign(view, pod) {
            self.send(node, Kind::PodHold(hold));
        }
    }

    fn assign(&mut self, view: &View, node: &str, pod: &Object) {
        self.prepare(view, node, pod, &BTreeSet::new());
        self.send(
            node,
            Kind::PodAssigned(PodAssigned {
                pod: pod.shallow_bytes().to_vec(),
                revision: pod.revision(),
                tag: tags::of_stored(pod),
            }),
        );
    }

    /// Records the objects that a pod refers to, with the volumes of its claims, and sends those that the node lacks.
    fn refer(
        &mut self,
        view: &View,
        node: &str,
        pod: Key,
        mut refers: BTreeSet<Key>,
        held: &BTreeSet<u64>,
    ) {
        let Some(session) = self.sessions.get_mut(node) else {
            return;
        };

        let bound = refers
            .iter()
            .filter_map(|key| volumes::bound_volume(view, key));
        let bound: Vec<Key> = bound.collect();
        refers.extend(bound);

        let mut fresh = Vec::new();
        // The new references are counted before the old ones are released, so that an object in both is not sent again.
        for key in &refers {
            let count = session.refers.entry(key.clone()).or_default();
            *count += 1;
            if *count == 1 {
                fresh.push(key.clone());
            }
        }
        let before = session
            .pods
            .insert(pod, refers.into_iter().collect())
            .unwrap_or_default();
        self.release_references(node, before);

        for key in fresh {
            self.referrers
                .entry(key.clone())
                .or_default()
                .insert(node.to_owned());
            let tag = view.get(&key).map(|object| tags::of_stored(object));
            if !tag.is_some_and(|tag| held.contains(&tag)) {
                self.send_current(view, node, &key);
            }
        }
    }

    fn unassign(&mut self, node: &str, pod: &Key) {
        let before = self
            .sessions
            .get_mut(node)
            .and_then(|session| session.pods.remove(pod));
        self.release_references(node, before.unwrap_or_default());
    }

    fn release_references(&mut self, node: &str, keys: Box<[Key]>) {
        let Some(session) = self.sessions.get_mut(node) else {
            return;
        };
        for key in keys {
            let Some(count) = session.refers.get_mut(&key) else {
                continue;
            };
            *count -= 1;
            if *count == 0 {
                session.refers.remove(&key);
                session.unreadable.remove(&key);
                remove_referrer(&mut self.referrers, &key, node);
            }
        }
    }

    fn remove_session(&mut self, node: &str) {
        if let Some(session) = self.sessions.remove(node) {
            tracing::debug!(
                node,
                epoch = session.epoch,
                "stopped routing events to a session"
            );
            session
                .refers
                .keys()
                .for_each(|key| remove_referrer(&mut self.referrers, key, node));
        }
    }

    /// A Secret that cannot be opened is never sent as absent, which would empty an optional volume.
    fn send_object(&mut self, node: &str, key: &Key, stored: Option<&Arc<Object>>, revision: u64) {
        let Some(session) = self.sessions.get_mut(node) else {
            return;
        };
        match stored.map(|stored| self.secrets.open(stored)).transpose() {
            Ok(opened) => {
                self.access_log
                    .read(&access_log::node(node), stored.map(|_| key), "for a pod");
                session.unreadable.remove(key);
                self.send(node, object(key, opened.as_deref(), revision));
            }
            // The event of the shred follows, with the current version.
            Err(error) if error.failure == OpenFailure::Shredded => {}
            Err(error) => {
                Unreadable::record(&mut session.unreadable, node, error);
                self.retry_at.get_or_insert(Instant::now() + RETRY);
            }
        }
    }

    fn send_current(&mut self, view: &View, node: &str, key: &Key) {
        let current = view.get(key);
        let revision = current.map_or(view.revision, |object| object.revision());
        self.send_object(node, key, current, revision);
    }

    fn retry_secrets(&mut self, replica: &Replica) {
        self.retry_at = None;
        let view = replica.view();
        let has_peers = replica.node().status().members.len() > 1;
        self.closed_for_key
            .retain(|node, _| view.session(node).is_some());

        let waiting: Vec<(String, Key)> = (self.sessions.iter())
            .filter(|(_, session)| !session.end.is_closed())
            .flat_map(|(node, session)| {
                session
                    .unreadable
                    .keys()
                    .map(|key| (node.clone(), key.clone()))
            })
            .collect();

        for (node, key) in waiting {
            self.send_current(&view, &node, &key);
            let Some(session) = self.sessions.get_mut(&node) else {
                continue;
            };
            let Some(secret) = session.unreadable.get_mut(&key) else {
                self.closed_for_key.remove(&node);
                continue;
            };

            (session.pods.iter())
                .filter(|(_, refers)| refers.contains(&key))
                .filter_map(|(pod, _)| secret.warning(view.get(pod)?))
                .for_each(|event| session.reports.pod_event(event));

            let closed = self.closed_for_key.entry(node.clone()).or_default();
            let lacks_key = secret.error.failure == OpenFailure::Unavailable;
            if has_peers && lacks_key && secret.is_overdue(*closed) {
                tracing::warn!(error = %secret.error, node, "closing an agent's session, so that it tries another server");
                *closed += 1;
                session.end.send_replace(true);
                self.remove_session(&node);
            }
        }
    }

    /// Ends the session of an agent that reads too slowly or is gone. It then dials again, and gets a snapshot.
    fn send(&mut self, node: &str, kind: Kind) {
        let Some(session) = self.sessions.get(node) else {
            return;
        };
        if session.sender.try_send(message(kind)).is_err() {
            session.end.send_replace(true);
            self.remove_session(node);
        }
    }

    fn end_all(&mut self) {
        for session in self.sessions.values() {
            session.end.send_replace(true);
        }
        self.sessions.clear();
        self.referrers.clear();
    }
}

fn remove_referrer(referrers: &mut BTreeMap<Key, BTreeSet<String>>, key: &Key, node: &str) {
    if let Some(nodes) = referrers.get_mut(key) {
        nodes.remove(node);
        if nodes.is_empty() {
            referrers.remove(key);
        }
    }
}

fn removed(pod: &Object, revision: u64) -> PodRemoved {
    PodRemoved {
        namespace: pod.key.namespace.to_string(),
        name: pod.key.name.to_string(),
        uid: pod.uid().to_string(),
        revision,
    }
}

fn object(key: &Key, object: Option<&Object>, revision: u64) -> Kind {
    Kind::Object(ObjectMessage {
        resource: key.resource.to_string(),
        namespace: key.namespace.to_string(),
        name: key.name.to_string(),
        json: object.map(|object| object.shallow_bytes().to_vec()),
        revision,
        tag: object.map_or(0, tags::of_stored),
    })
}
