//! The reports of one session that wait to be written, and the worker that writes them.
//!
//! Only the newest report of a pod matters, so it replaces the one that waits and a burst costs one write per pod. Heartbeats
//! never wait for the worker. What admission denies is set aside for a while, so that the reports behind it are written: one of them may
//! say that the pod of the failing webhook is ready.

use super::node::{self, NodeRepair};
use super::{Registration, ReportError, Writer};
use crate::outbound::message;
use crate::write_slots::WriteSlots;
use agent_protocol::proto::{
    Hello, NodeStatus, PodEvent, PodGone, PodStatus, PodStatusRejected, ServerMessage,
    VolumeReport, server_message::Kind,
};
use agent_protocol::repeat::RepeatBackoff;
use eventstore::Object;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, timeout_at};

/// After a write that failed, until it is tried again.
const RETRY: Duration = Duration::from_millis(500);
/// The same after a write that admission denied.
const DENIED_RETRY: Duration = Duration::from_secs(3);
/// Pod events that may wait; the newest are dropped past it (they may be lost).
const EVENTS_MAX: usize = 256;

/// What waits to be written, the newest of each.
#[derive(Default)]
struct Pending {
    order: VecDeque<String>,
    pods: BTreeMap<String, PodReport>,
    /// A registration that is still to be written. The node's status waits for it.
    hello: Option<Box<Hello>>,
    node: Option<NodeStatus>,
    /// The last report of the Node, written or not.
    node_repair: Option<NodeRepair>,
    /// The Node stays away, and its pods are to be deleted.
    collects_pods: bool,
    /// Set from the first attempt on, because a webhook may deny it.
    collection_backoff: Option<RepeatBackoff>,
    /// By volume id.
    volumes: BTreeMap<String, VolumeReport>,
    events: VecDeque<PodEvent>,
    fenced: Option<String>,
    denied: Denied,
}

/// The waiting reports that are not tried again before `until`.
#[derive(Default)]
struct Denied {
    until: Option<Instant>,
    node: bool,
    volumes: bool,
    /// These are not in `order`.
    pods: BTreeSet<String>,
}

enum PodReport {
    Status(PodStatus),
    Gone(PodGone),
}

enum Next {
    Hello(Box<Hello>),
    Node(NodeStatus),
    Collection,
    Pod(PodReport),
    Volume(String, VolumeReport),
    Event(PodEvent),
}

/// Where a session's reader puts reports.
#[derive(Clone)]
pub(crate) struct Reports {
    writer: Writer,
    pending: Arc<Mutex<Pending>>,
    more: Arc<Notify>,
}

impl Reports {
    pub fn pod_status(&self, status: PodStatus) {
        self.add(|pending| {
            let uid = status.uid.clone();
            if !pending.pods.contains_key(&uid) || pending.denied.pods.remove(&uid) {
                pending.order.push_back(uid.clone());
            }
            pending.pods.insert(uid, PodReport::Status(status));
        });
    }

    pub fn pod_gone(&self, gone: PodGone) {
        self.add(|pending| {
            let uid = gone.uid.clone();
            if !pending.pods.contains_key(&uid) || pending.denied.pods.remove(&uid) {
                pending.order.push_back(uid.clone());
            }
            pending.pods.insert(uid, PodReport::Gone(gone));
        });
    }

    pub fn register(&self, hello: &Hello) {
        self.add(|pending| pending.hello = Some(Box::new(hello.clone())));
    }

    pub fn node_status(&self, status: NodeStatus) {
        self.add(|pending| {
            pending.node_repair = Some(NodeRepair::new(status.clone()));
            pending.node = Some(status);
        });
    }

    /// Queues the Node's last report again if the stored Node differs from it.
    pub fn repair_node(&self, stored: &Object) {
        let mut pending = self.lock();
        let repair = pending.node_repair.as_mut();
        if let Some(report) = repair.and_then(|repair| repair.due_report(stored)) {
            pending.node = Some(report);
            self.more.notify_one();
        }
    }

    /// Queues the deletion of the pods of a Node that stays away.
    pub fn collect_pods(&self) {
        if self.writer.pods_to_collect().is_empty() {
            return;
        }

        let (mut pending, now) = (self.lock(), Instant::now());
        match &mut pending.collection_backoff {
            Some(backoff) if !backoff.is_due(now) => return,
            Some(backoff) => backoff.record_repeat(now),
            None => pending.collection_backoff = Some(RepeatBackoff::new(now)),
        }
        pending.collects_pods = true;
        self.more.notify_one();
    }

    /// Ownership is checked on arrival, because the pod may be gone by the time its last events are written.
    pub fn pod_event(&self, event: PodEvent) {
        let (namespace, name, uid) = (&event.namespace, &event.name, &event.uid);
        if !super::event::is_about_node(&event) && !self.writer.has_pod(namespace, name, uid) {
            return;
        }
        self.add(|pending| {
            if pending.events.len() < EVENTS_MAX {
                pending.events.push_back(event);
            }
        });
    }

    /// Only answers to standing orders wait, which bounds them.
    pub fn volume(&self, report: VolumeReport) {
        let order = report.order.as_ref();
        if let Some(order) = order.filter(|order| self.writer.has_order(order)) {
            let id = order.id.clone();
            self.add(|pending| drop(pending.volumes.insert(id, report)));
        }
    }

    /// Why this session may write no more.
    pub fn fenced(&self) -> Option<String> {
        self.lock().fenced.clone()
    }

    fn add(&self, change: impl FnOnce(&mut Pending)) {
        change(&mut self.lock());
        self.more.notify_one();
    }

    fn next(&self) -> Option<Next> {
        let mut pending = self.lock();
        if pending
            .denied
            .until
            .is_some_and(|until| until <= Instant::now())
        {
            let denied = std::mem::take(&mut pending.denied);
            pending.order.extend(denied.pods);
        }
        if !pending.denied.node {
            let hello = pending.hello.take().map(Next::Hello);
            if let Some(next) = hello.or_else(|| pending.node.take().map(Next::Node)) {
                return Some(next);
            }
        }
        if std::mem::take(&mut pending.collects_pods) {
            return Some(Next::Collection);
        }
        if !pending.denied.volumes
            && let Some((id, report)) = pending.volumes.pop_first()
        {
            return Some(Next::Volume(id, report));
        }
        if let Some(uid) = pending.order.pop_front() {
            return pending.pods.remove(&uid).map(Next::Pod);
        }
        pending.events.pop_front().map(Next::Event)
    }

    /// Puts back what could not be written, unless something newer has come.
    fn put_back(&self, next: Next, is_denied: bool) {
        let mut pending = self.lock();
        if is_denied {
            (pending.denied.until).get_or_insert_with(|| Instant::now() + DENIED_RETRY);
        }
        match next {
            Next::Hello(hello) => {
                pending.hello = Some(hello);
                pending.denied.node = is_denied;
            }
            Next::Node(status) => {
                pending.node.get_or_insert(status);
                pending.denied.node = is_denied;
            }
            // A later heartbeat queues it again.
            Next::Collection => {}
            Next::Pod(report) => {
                let uid = match &report {
                    PodReport::Status(status) => status.uid.clone(),
                    PodReport::Gone(gone) => gone.uid.clone(),
                };
                if !pending.pods.contains_key(&uid) {
                    if is_denied {
                        pending.denied.pods.insert(uid.clone());
                    } else {
                        pending.order.push_back(uid.clone());
                    }
                    pending.pods.insert(uid, report);
                }
            }
            Next::Volume(id, report) => {
                pending.volumes.entry(id).or_insert(report);
                pending.denied.volumes = is_denied;
            }
            Next::Event(event) => pending.events.push_front(event),
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Pending> {
        // A panic while it was held left whole reports: as good as before.
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The worker that writes a session's reports, until it is aborted or fenced.
pub(crate) fn worker(
    writer: Writer,
    hello: &Hello,
    slots: WriteSlots,
    outbound: mpsc::Sender<ServerMessage>,
) -> (Reports, impl Future<Output = ()> + use<>) {
    let pending = Pending {
        node_repair: node::status_in(hello).map(NodeRepair::new),
        ..Pending::default()
    };
    let reports = Reports {
        writer: writer.clone(),
        pending: Arc::new(Mutex::new(pending)),
        more: Arc::new(Notify::new()),
    };
    let taken = reports.clone();
    let work = async move {
        loop {
            let Some(next) = taken.next() else {
                let until = taken.lock().denied.until;
                match until {
                    Some(until) => drop(timeout_at(until, taken.more.notified()).await),
                    None => taken.more.notified().await,
                }
                continue;
            };
            let write = async {
                match &next {
                    Next::Hello(hello) => writer.register(hello, &Registration::Update).await,
                    Next::Collection => writer.collect_pods().await,
                    Next::Node(status) => writer.write_node_status(status).await,
                    Next::Pod(PodReport::Status(status)) => {
                        writer.write_pod_status(status, &outbound).await
                    }
                    Next::Pod(PodReport::Gone(gone)) => writer.write_pod_gone(gone).await,
                    Next::Volume(_, report) => writer.write_volume_report(report).await,
                    Next::Event(event) => writer.write_pod_event(event).await,
                }
            };
            match slots.run(Box::pin(write)).await {
                Ok(()) => {}
                Err(ReportError::Fenced(reason)) => {
                    taken.lock().fenced = Some(reason);
                    return;
                }
                Err(ReportError::Invalid(reason)) => {
                    tracing::warn!(node = writer.node, reason, "rejected an agent's report");
                    if let Next::Pod(PodReport::Status(status)) = next {
                        let rejected = PodStatusRejected {
                            namespace: status.namespace,
                            name: status.name,
                            uid: status.uid,
                            reason,
                        };
                        let _ = outbound.try_send(message(Kind::PodStatusRejected(rejected)));
                    }
                }
                Err(ReportError::Later(reason)) => {
                    tracing::debug!(node = writer.node, reason, "a report waits");
                    taken.put_back(next, false);
                    sleep(RETRY).await;
                }
                Err(ReportError::Denied(reason)) => {
                    tracing::warn!(
                        node = writer.node,
                        reason,
                        "admission denied an agent's report; retrying"
                    );
                    taken.put_back(next, true);
                }
            }
        }
    };
    (reports, work)
}
