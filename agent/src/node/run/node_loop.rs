//! The agent's main loop: hands the session's commands to the pod workers, reacts to changes in the runtime, and reports the node's
//! status. Slow work belongs to a worker or a background task, so the loop never waits for the runtime.

mod gate;
mod intake;
mod local;
mod orphans;
mod saved;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use types::json::text;
use types::pod::Pod;

use super::Pods;
use super::background::RuntimeSnapshot;
use crate::node::monitoring::Monitor;
use crate::node::status::{Health, Machine, without_heartbeat};
use crate::node::streaming::Streams;
use crate::pods::worker::{self, Handle, NodeContext};
use crate::proto;
use crate::resources::admission::is_static_uid;
use crate::runtime::PodSummary;
use crate::runtime::images;
use crate::session::{Command, ObjectKey};
use crate::storage::volumes::{Orders, without_unused};
use local::LocalEvent;
pub(super) use saved::SavedPods;

const NODE_STATUS_INTERVAL: Duration = Duration::from_secs(10);
/// An unchanged node status is repeated this often (the kubelet's nodeStatusReportFrequency).
const NODE_STATUS_REPEAT: Duration = Duration::from_secs(300);
/// The node is not ready once the runtime's last answer is this old, as with the kubelet.
const RUNTIME_SILENCE: Duration = Duration::from_secs(30);
/// How long a stop waits for the sandboxes and containers that are being started.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// ConfigMaps and Secrets that are held. Past it those that no pod refers to are dropped; a snapshot drops them in any case.
const MAX_OBJECTS: usize = 8_192;

pub(super) struct NodeLoop {
    context: Arc<NodeContext>,
    machine: Machine,
    health: Arc<Mutex<Health>>,
    /// The node's status as last reported.
    status: Arc<Mutex<Value>>,
    status_sent: Option<Instant>,
    /// For `status.images`.
    images: Vec<Value>,
    streams: Streams,
    monitor: Arc<Monitor>,
    pods: Pods,
    volume_orders: Orders,
    /// Pods of which nothing is left, until their object is gone.
    gone: BTreeSet<String>,
    /// Pods that a restore brought back while their workers were stopping them, with their revisions. Each starts again once it has stopped.
    revived: BTreeMap<String, (Pod, u64)>,
    /// A snapshot was complete: what is not assigned may be removed.
    complete: bool,
    held: BTreeMap<String, PodSummary>,
    /// The runtime has answered once, so `held` is known.
    is_listed: bool,
    /// A session is open, and has not named all pods yet.
    in_snapshot: bool,
    /// By uid.
    waiting: BTreeMap<String, intake::Waiting>,
    statics: local::StaticPods,
    is_shutting_down: bool,
    /// When the runtime was last listed.
    listed_at: Instant,
    /// Of the last session.
    cluster_id: String,
    epoch: u64,
    saved: SavedPods,
    gates: gate::Gates,
}

/// An agent that is dropped acts no more: its pods run on without it.
impl Drop for NodeLoop {
    fn drop(&mut self) {
        self.pods.values().for_each(|(_, task)| task.abort());
    }
}

impl NodeLoop {
    pub fn new(
        context: Arc<NodeContext>,
        machine: Machine,
        health: Arc<Mutex<Health>>,
        status: Arc<Mutex<Value>>,
        streams: mpsc::Sender<proto::StreamData>,
        monitor: Arc<Monitor>,
        saved: SavedPods,
    ) -> Self {
        let streams = Streams::new(context.clone(), monitor.clone(), streams);
        NodeLoop {
            context,
            machine,
            health,
            status,
            status_sent: None,
            images: Vec::new(),
            streams,
            monitor,
            pods: Pods::new(),
            volume_orders: Orders::default(),
            gone: BTreeSet::new(),
            revived: BTreeMap::new(),
            complete: false,
            held: BTreeMap::new(),
            is_listed: false,
            in_snapshot: false,
            waiting: BTreeMap::new(),
            statics: local::StaticPods::default(),
            is_shutting_down: false,
            listed_at: Instant::now(),
            cluster_id: String::new(),
            epoch: 0,
            saved,
            gates: gate::Gates::default(),
        }
    }

    /// Until the session's link has gone.
    pub async fn run(
        &mut self,
        mut commands: mpsc::Receiver<Command>,
        mut looks: mpsc::Receiver<RuntimeSnapshot>,
        mut local: mpsc::Receiver<LocalEvent>,
    ) {
        let mut ports_in_use = self.context.facts.network.ports_in_use.subscribe();
        // Admission learns the node's allocatable resources from it.
        self.report();
        let mut report = interval(NODE_STATUS_INTERVAL);
        report.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (context, runtime) = (self.context.clone(), self.context.runtime.clone());
        let list_images = |delay| Box::pin(images::report::list_after(delay, runtime.clone()));
        let mut pressures = self.context.facts.resources.pressures.subscribe();
        let mut disk_consumers = self.context.facts.resources.disk_consumers.subscribe();
        let mut listing = list_images(Duration::ZERO);
        loop {
            context.outbox.set_needs_snapshot(self.saved.has_failed());
            tokio::select! {
                command = commands.recv() => match command {
                    Some(command) => self.handle(command),
                    None => return,
                },
                Some(event) = local.recv() => self.handle_local(event),
                Some(look) = looks.recv() => self.looked(look),
                _ = report.tick() => {
                    super::watchdog::ready();
                    self.check_runtime("the container runtime is not responding");
                    self.report();
                }
                () = context.plugins.changed() => self.report(),
                Ok(()) = pressures.changed() => self.report(),
                Ok(()) = disk_consumers.changed() => self.report(),
                Ok(()) = ports_in_use.changed() => self.report(),
                listed = &mut listing => {
                    listing = list_images(NODE_STATUS_INTERVAL);
                    if let Some(images) = listed.filter(|images| *images != self.images) {
                        self.images = images;
                        self.report();
                    }
                }
            }
        }
    }

    fn handle(&mut self, command: Command) {
        match command {
            Command::Welcomed {
                epoch,
                cluster_id,
                is_resumed,
            } => {
                tracing::info!(epoch, cluster_id, is_resumed, "session opened");
                // The snapshot repeats the orders that still stand.
                self.volume_orders = Orders::default();
                self.context.local_volumes.kept.clear();
                self.in_snapshot = true;
                self.cluster_id = cluster_id;
                self.epoch = epoch;
                if !is_resumed {
                    self.saved.begin_session();
                }
                self.gates.of_server.clear();
                self.gates.reported = None;
                self.update_gates();
                // The snapshot brings the current Node.
                self.context.admission.set_node(None);
            }
            Command::Assign { pod, revision } => self.assign(&pod, revision),
            Command::Hold(hold) if hold.reason.is_empty() => {
                drop(self.gates.of_server.remove(&hold.uid))
            }
            Command::Hold(hold) => drop(self.gates.of_server.insert(hold.uid, hold.reason)),
            Command::Remove { uid, .. } => {
                self.remove(&uid);
                self.sync_mirrors();
            }
            Command::Object { key, object } if key.resource == "nodes" => self.take_node(object),
            Command::Object { key, object } => {
                self.saved.set_object(&key, object.as_ref());
                if self.context.objects.set(key.clone(), object.as_ref()) > MAX_OBJECTS {
                    self.drop_objects(Some(&key));
                }
                for (handle, _) in self.pods.values() {
                    if self.context.objects.needed_by(&handle.pod()).contains(&key) {
                        handle.refresh();
                    }
                }
            }
            Command::Volume(order) => {
                let (volumes, outbox) = (&self.context.local_volumes, &self.context.outbox);
                self.volume_orders.start(volumes, order, outbox);
            }
            Command::Complete { mut uids } => {
                let statics = self.pods.keys().chain(self.waiting.keys());
                uids.extend(statics.filter(|uid| is_static_uid(uid)).cloned());
                self.waiting.retain(|uid, _| uids.contains(uid));
                self.statics.mirrors.retain(|uid, _| uids.contains(uid));
                self.context.outbox.keep_only(&uids);
                self.context.plugins.set_assigned(&uids);
                self.gone.retain(|uid| uids.contains(uid));
                let unnamed: Vec<String> = self
                    .pods
                    .keys()
                    .filter(|uid| !uids.contains(*uid))
                    .cloned()
                    .collect();
                unnamed.iter().for_each(|uid| self.remove(uid));
                self.complete = true;
                self.in_snapshot = false;
                self.sweep();
                self.admit_waiting();
                self.sync_mirrors();
                // Not with each pod that goes: an object may come before the pod that names it.
                self.drop_objects(None);
            }
            Command::Stream(command) => {
                let command = self.to_static_pod(command);
                self.streams.handle(command);
            }
            Command::StatusRejected { uid, reason } => {
                tracing::warn!(uid, reason, "the server rejected a status report")
            }
        }
    }

    /// Forgets the objects that no pod refers to.
    fn drop_objects(&mut self, but: Option<&ObjectKey>) {
        let wanted: BTreeSet<_> = self
            .pods
            .values()
            .flat_map(|(handle, _)| self.context.objects.needed_by(&handle.pod()))
            .chain(
                self.waiting
                    .values()
                    .flat_map(|one| self.context.objects.needed_by(&one.pod)),
            )
            .collect();
        let is_wanted = |key: &ObjectKey| wanted.contains(key) || Some(key) == but;
        self.context.objects.retain(is_wanted);
        self.saved.retain_objects(is_wanted);
    }

    fn assign(&mut self, object: &Value, revision: u64) {
        self.monitor.record_pod(object);
        let pod = match Pod::parse(object) {
            Ok(pod) => without_unused(pod),
            Err(error) => {
                let meta = &object["metadata"];
                tracing::error!(pod = %meta["name"], %error, "failed to parse a pod; it will not run on this node");
                return;
            }
        };
        if self.take_mirror(&pod) {
            return;
        }
        let uid = pod.metadata.uid.clone();
        self.saved.assign(&uid, object, revision, &self.cluster_id);
        if self.gone.contains(&uid) {
            if pod.is_deleted() {
                // It was said already, and is said again in each session.
                return;
            }
            // A restore has undone the deletion.
            self.gone.remove(&uid);
            self.context.outbox.forget(&uid);
        }
        match self.pods.get(&uid) {
            Some((handle, _))
                if handle.is_removed()
                    || self.revived.contains_key(&uid)
                    || (handle.pod().is_deleted() && !pod.is_deleted()) =>
            {
                self.revived.insert(uid, (pod, revision));
            }
            Some((handle, _)) if handle.is_resumed() => {
                self.context.admission.adopt((*handle.allocated()).clone());
                handle.changed(pod, revision);
                handle.set_resumed(false);
            }
            Some((handle, task)) if !task.is_finished() => handle.changed(pod, revision),
            _ => self.take_in(
                pod,
                revision,
                text(&object["metadata"]["creationTimestamp"]),
            ),
        }
    }

    fn remove(&mut self, uid: &str) {
        self.context.outbox.forget(uid);
        self.gone.remove(uid);
        self.revived.remove(uid);
        self.waiting.remove(uid);
        self.statics.mirrors.remove(uid);
        self.gates.of_server.remove(uid);
        self.saved.remove(uid);
        if let Some((handle, _)) = self.pods.get(uid) {
            handle.removed(self.max_grace_s(uid));
        }
    }

    fn start_worker(&mut self, handle: Handle) {
        let uid = handle.pod().metadata.uid.clone();
        self.gates.passed.remove(&uid);
        self.pods
            .insert(uid, worker::start(self.context.clone(), handle));
    }

    fn knows_assignments(&self) -> bool {
        self.complete && !self.in_snapshot
    }

    /// Takes in what the runtime shows: wakes the workers whose pods look different, and takes down what nobody assigned.
    fn looked(&mut self, look: RuntimeSnapshot) {
        match look {
            Ok((held, health)) => {
                self.compare(held);
                self.set_health(health);
            }
            Err(cause) => self.check_runtime(&cause),
        }
        let finished: Vec<String> = self
            .pods
            .iter()
            .filter(|(_, (_, task))| task.is_finished())
            .map(|(uid, _)| uid.clone())
            .collect();
        for uid in finished {
            let Some((handle, _)) = self.pods.remove(&uid) else {
                continue;
            };
            self.gates.passed.remove(&uid);
            // The list may be older than the worker's end.
            if handle.is_terminated() {
                self.held.remove(&uid);
            }
            if let Some((pod, revision)) = self.revived.remove(&uid) {
                self.context.outbox.forget(&uid);
                self.take_in(pod, revision, "");
                continue;
            }
            if handle.is_removed() {
                continue;
            }
            if handle.pod().is_deleted() {
                self.gone.insert(uid);
                continue;
            }
            // A worker ends only with its pod: this one has panicked. Its pod goes on with another.
            tracing::error!(pod = handle.pod().path(), "pod worker panicked");
            let worker = handle.again(self.context.clone());
            self.pods.insert(uid, worker);
        }
        self.admit_waiting();
        self.sync_mirrors();
        if self.complete && self.is_listed {
            self.saved
                .retain_pods(|uid| self.pods.contains_key(uid) || self.waiting.contains_key(uid));
        }
    }

    /// Pods go on serving while the runtime restarts, so a failed call alone does not count.
    fn check_runtime(&mut self, cause: &str) {
        let is_ready = self.health.lock().is_ok_and(|health| health.is_ok());
        if is_ready && self.listed_at.elapsed() > RUNTIME_SILENCE {
            self.set_health(Err(cause.to_owned()));
        }
    }

    fn set_health(&mut self, health: Health) {
        let health = if self.is_shutting_down {
            Err("node is shutting down".to_owned())
        } else {
            health
        };
        let changed = {
            let mut held = self
                .health
                .lock()
                .expect("no holder of this lock can panic: it only moves values");
            let changed = held.is_ok() != health.is_ok();
            *held = health;
            changed
        };
        if changed {
            self.report();
        }
    }

    fn compare(&mut self, held: BTreeMap<String, PodSummary>) {
        for (uid, (handle, _)) in &self.pods {
            if held.get(uid).map(|now| &now.fingerprint)
                != self.held.get(uid).map(|before| &before.fingerprint)
            {
                handle.wake();
            }
        }
        self.held = held;
        self.listed_at = Instant::now();
        if self.is_listed {
            return self.remove_orphans();
        }
        self.is_listed = true;
        if !self.complete {
            self.resume();
        }
        self.sweep();
    }

    fn report(&mut self) {
        const MOVES: &str = "no holder of this lock can panic: it only moves values";
        let health = self.health.lock().expect(MOVES).clone();
        let mut held = self.status.lock().expect(MOVES);
        let mut status = self.machine.status(&health, self.context.now(), &held);
        self.context.plugins.add_to_status(&mut status);
        super::notices::add(&self.context, &held, &mut status);
        if !self.images.is_empty() {
            status["images"] = self.images.clone().into();
        }
        self.context
            .admission
            .set_allocatable(&status["allocatable"]);
        let stale = self
            .status_sent
            .is_none_or(|sent| sent.elapsed() >= NODE_STATUS_REPEAT);
        if stale || without_heartbeat(&held) != without_heartbeat(&status) {
            self.context.outbox.node_status(&status);
            self.status_sent = Some(Instant::now());
        }
        *held = status;
    }

    /// Ends the workers and leaves their pods running.
    pub async fn detach(self) {
        let context = self.context.clone();
        let last_start = timeout(STOP_TIMEOUT, context.starts.write()).await;
        if last_start.is_err() {
            tracing::warn!("stopping while a container is still being started");
        }
        drop(self);
    }

    /// Stops all pods without a word about them, each within `grace`. Gives the workers to wait for.
    pub async fn halt(&mut self, grace: Duration) -> Pods {
        self.complete = true;
        self.waiting.clear();
        self.statics.wanted = Some(Vec::new());
        // Pods that the runtime still has from former runs go too.
        match self.context.runtime.list().await {
            Ok(held) => self.compare(held),
            Err(error) => tracing::warn!(%error, "failed to list the runtime's pods"),
        }
        let pods = std::mem::take(&mut self.pods);
        for (handle, _) in pods.values() {
            handle.halt(grace.as_secs().min(u64::from(u32::MAX)) as u32);
        }
        pods
    }
}
