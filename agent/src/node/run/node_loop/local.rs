//! What reaches the node loop from the machine itself: static pods, and the machine's shutdown.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};

use async_trait::async_trait;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;
use types::pod::{Pod, PodPhase};

use super::NodeLoop;
use crate::node::shutdown::{self, Logind, RunningPod};
use crate::pods::plan::Failure;
use crate::pods::static_pods::manifests::{Manifests, SCAN_INTERVAL};
use crate::pods::static_pods::{StaticPod, mirror};
use crate::pods::worker::Handle;
use crate::proto::MirrorPodRequest;
use crate::resources::admission::is_static_uid;
use crate::session::StreamCommand;
use crate::session::dial::Dialer;
use crate::{AgentConfig, rfc3339};

/// Each sender waits for its event to be taken.
const EVENT_QUEUE: usize = 1;

pub(in crate::node::run) enum LocalEvent {
    StaticPods(Vec<StaticPod>),
    /// Answered with the pods to stop.
    Shutdown(oneshot::Sender<Vec<Handle>>),
    ShutdownCancelled,
}

#[derive(Default)]
pub(super) struct StaticPods {
    /// `None` until the manifests have been read.
    pub wanted: Option<Vec<StaticPod>>,
    /// This node's mirror pods, by their own uid.
    pub mirrors: BTreeMap<String, Pod>,
    pub writes: watch::Sender<Vec<MirrorPodRequest>>,
}

impl NodeLoop {
    /// Starts the tasks that read the manifests, write the mirror pods and wait for a shutdown.
    pub(in crate::node::run) fn spawn_local(
        &self,
        tasks: &mut JoinSet<()>,
        config: &AgentConfig,
        dialer: Arc<dyn Dialer>,
    ) -> mpsc::Receiver<LocalEvent> {
        let (events, received) = mpsc::channel(EVENT_QUEUE);
        let manifests = config.node.static_pods.clone();
        let manifests = manifests.map(|pods| Manifests::new(pods, &config.node_name));
        tasks.spawn(tasks::finite(
            "static-pods",
            follow_manifests(manifests, events.clone()),
        ));
        tasks.spawn(tasks::finite(
            "mirror-pods",
            mirror::keep(dialer, self.statics.writes.subscribe()),
        ));
        let periods = config.node.shutdown_periods.clone();
        if !periods.is_empty() {
            tasks.spawn(tasks::endless(
                "node-shutdown",
                shutdown::run(periods, Logind::of_this_machine(), events),
            ));
        }
        received
    }

    pub(super) fn handle_local(&mut self, event: LocalEvent) {
        match event {
            LocalEvent::StaticPods(pods) => self.set_static_pods(pods),
            LocalEvent::Shutdown(answer) => {
                self.announce_shutdown(true, "Shutdown manager detected shutdown event");
                // Whatever the runtime says, the node is not ready now.
                self.set_health(Ok(()));
                let handles = self.pods.values().map(|(handle, _)| handle.clone());
                let _ = answer.send(handles.collect());
            }
            LocalEvent::ShutdownCancelled => {
                self.announce_shutdown(false, "Shutdown manager detected shutdown cancellation");
                // No controller replaces a static pod that the shutdown has failed.
                if let Some(pods) = self.statics.wanted.clone() {
                    self.stop_static_pods(&[]);
                    self.statics.wanted = None;
                    self.set_static_pods(pods);
                }
            }
        }
    }

    fn announce_shutdown(&mut self, is_shutting_down: bool, message: &str) {
        self.is_shutting_down = is_shutting_down;
        self.context
            .node_event("Normal", "NodeShutdown", message.to_owned());
    }

    fn set_static_pods(&mut self, pods: Vec<StaticPod>) {
        self.stop_static_pods(&pods);
        let before = self.statics.wanted.replace(pods.clone());
        // What an earlier run left of other manifests must be known before its successor may start.
        self.sweep();
        let scheduled = json!({"type": "PodScheduled", "status": "True", "lastTransitionTime": rfc3339(self.context.now())});
        for new in pods {
            if before.iter().flatten().any(|old| old.uid == new.uid) {
                continue;
            }
            let mut object = new.object;
            object["status"] = json!({"phase": "Pending", "conditions": [scheduled]});
            self.monitor.record_pod(&object);
            if let Ok(pod) = Pod::parse(&object) {
                self.take_in(crate::storage::volumes::without_unused(pod), 0, "");
            }
        }
        self.sync_mirrors();
    }

    fn stop_static_pods(&mut self, except: &[StaticPod]) {
        let uids = self.pods.keys().chain(self.waiting.keys());
        let uids =
            uids.filter(|uid| is_static_uid(uid) && !except.iter().any(|pod| pod.uid == **uid));
        for uid in Vec::from_iter(uids.cloned()) {
            self.remove(&uid);
        }
    }

    /// Whether the pod is a mirror pod, which must not run.
    pub(super) fn take_mirror(&mut self, pod: &Pod) -> bool {
        if mirror::mirrored_uid(pod).is_none() {
            return false;
        }
        let mirrors = &mut self.statics.mirrors;
        if (mirrors.insert(pod.metadata.uid.clone(), pod.clone())).is_none() {
            // The server had nowhere to write the static pod's status.
            self.context.outbox.resend_all();
        }
        self.sync_mirrors();
        true
    }

    pub(super) fn sync_mirrors(&self) {
        let is_known = self.knows_assignments();
        let wanted = self.statics.wanted.as_deref().filter(|_| is_known);
        let phase = |uid: &str| {
            let (handle, _) = self.pods.get(uid).filter(|_| is_static_uid(uid))?;
            if !self.gates.passed.contains(uid) && !handle.is_terminated() && !handle.is_removed() {
                return None;
            }
            let views = self.context.views.lock();
            let view = views
                .unwrap_or_else(PoisonError::into_inner)
                .get(uid)
                .cloned();
            let phase = view.and_then(|view| PodPhase::deserialize(&view.status["phase"]).ok());
            Some(phase.unwrap_or_default())
        };
        let writes = wanted.map(|wanted| mirror::writes(wanted, &self.statics.mirrors, phase));
        let writes = writes.unwrap_or_default();
        (self.statics.writes).send_if_modified(|due| std::mem::replace(due, writes) != *due);
    }

    /// Logs, exec and the like name the mirror pod, and are served by the static pod.
    pub(super) fn to_static_pod(&self, mut command: StreamCommand) -> StreamCommand {
        let uid = match &mut command {
            StreamCommand::Open { logs, .. } => &mut logs.uid,
            StreamCommand::Tunnel { request, .. } => &mut request.uid,
            _ => return command,
        };
        let mirror = self.statics.mirrors.get(uid);
        let mut wanted = self.statics.wanted.iter().flatten();
        if let Some(pod) = mirror.and_then(|mirror| wanted.find(|pod| pod.is_mirrored_by(mirror))) {
            uid.clone_from(&pod.uid);
        }
        command
    }
}

/// Without manifests, it only says once that there are no static pods.
async fn follow_manifests(manifests: Option<Manifests>, events: mpsc::Sender<LocalEvent>) {
    let Some(mut manifests) = manifests else {
        let _ = events.send(LocalEvent::StaticPods(Vec::new())).await;
        return;
    };
    let mut sent = None;
    loop {
        let scan = tokio::task::spawn_blocking(move || (manifests.scan(), manifests));
        let (pods, scanned) = match scan.await {
            Ok(scanned) => scanned,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Err(_) => return,
        };
        manifests = scanned;
        if let Some(pods) = pods.filter(|pods| sent.as_ref() != Some(pods)) {
            sent = Some(pods.clone());
            let _ = events.send(LocalEvent::StaticPods(pods)).await;
        }
        sleep(SCAN_INTERVAL).await;
    }
}

#[async_trait]
impl shutdown::Node for mpsc::Sender<LocalEvent> {
    async fn begin_shutdown(&self) -> Vec<Box<dyn RunningPod>> {
        let (answer, answered) = oneshot::channel();
        let _ = self.send(LocalEvent::Shutdown(answer)).await;
        let handles = answered.await.unwrap_or_default().into_iter();
        (handles.map(|handle| Box::new(handle) as Box<dyn RunningPod>)).collect()
    }

    async fn cancel_shutdown(&self) {
        let _ = self.send(LocalEvent::ShutdownCancelled).await;
    }
}

impl RunningPod for Handle {
    fn priority(&self) -> i64 {
        self.pod().spec.priority
    }

    fn terminate(&self, grace_s: u32) {
        self.fail(Failure {
            reason: "Terminated".to_owned(),
            message: "Pod was terminated in response to imminent node shutdown.".to_owned(),
            max_grace_s: Some(grace_s),
            disruption: true,
            ..Failure::default()
        });
    }

    fn has_stopped(&self) -> bool {
        self.is_terminated()
    }
}
