//! The server's half of one session, from Hello to its end.

use super::handover::Report;
use super::identity::AgentIdentity;
use super::opening::{Opened, lineage_of};
use super::outbound::message;
use super::report::Registration;
use super::route::Follow;
use super::{Hub, Session, report};
use agent_protocol::proto::{
    AgentMessage, Fenced, HeartbeatAck, Hello, ServerMessage, Welcome, agent_message,
    server_message,
};
use futures::FutureExt;
use futures::{Stream, StreamExt};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
const HEARTBEAT_MS: u32 = 2_000;
/// The pods of a Node that stays away are left for as long as in Kubernetes, so that its deletion can still be undone.
const COLLECTION_DELAY: Duration = Duration::from_secs(40);
/// Silence after which a session is given up, by both sides.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a session ended; the agent dials again unless it was fenced.
#[derive(Debug, thiserror::Error)]
pub enum SessionEnd {
    #[error("closed by the agent")]
    Closed,
    #[error("no message for {} s", SESSION_TIMEOUT.as_secs())]
    Silent,
    #[error("this server is unavailable: {0}")]
    Unavailable(String),
    #[error("fenced: {0}")]
    Fenced(String),
    #[error("protocol error: {0}")]
    Protocol(String),
    #[error("the Node was deleted")]
    NodeDeleted,
    #[error("the agent reads its messages too slowly")]
    Slow,
}

impl Hub {
    /// Serves one session until it ends. `outbound` goes to the agent. Whoever calls has checked the agent's certificate.
    pub async fn serve(
        &self,
        identity: AgentIdentity,
        mut inbound: impl Stream<Item = AgentMessage> + Unpin + Send,
        outbound: mpsc::Sender<ServerMessage>,
    ) -> SessionEnd {
        let mut hello = match timeout(HELLO_TIMEOUT, inbound.next()).await {
            Ok(Some(AgentMessage {
                kind: Some(agent_message::Kind::Hello(hello)),
            })) => hello,
            Ok(Some(_)) => {
                return SessionEnd::Protocol("the first message must be Hello".to_owned());
            }
            Ok(None) => return SessionEnd::Closed,
            Err(_) => return SessionEnd::Silent,
        };
        let node = hello.node_name.clone();
        let opened = match self.open(&identity, &hello, &outbound).boxed().await {
            Ok(opened) => opened,
            Err(end) => {
                if let SessionEnd::Fenced(reason) = &end {
                    let fenced = Fenced {
                        reason: reason.clone(),
                        epoch: 0,
                    };
                    // An agent that is gone already needs no reason.
                    let _ = outbound
                        .send(message(server_message::Kind::Fenced(fenced)))
                        .await;
                }
                return end;
            }
        };
        // A recovered cluster has another id, and the agent starts afresh.
        if hello.cluster_id != self.replica().view().cluster.to_string() {
            hello.held = None;
        }
        let (epoch, end) = (opened.epoch, watch::Sender::new(false));
        let held = Session {
            epoch,
            sender: outbound.clone(),
            heard: opened.pending.arrived,
            streams: BTreeMap::new(),
            usage: None,
            end: end.clone(),
        };
        if !self.hold(&node, held) {
            return SessionEnd::Fenced(format!("{node} has opened a newer session"));
        }
        let reason = self.converse(&hello, opened, inbound, outbound, end).await;
        let mut sessions = self.sessions();
        // A newer session of the same node is not ours to forget.
        if sessions.get(&node).is_some_and(|held| held.epoch == epoch) {
            sessions.remove(&node);
        }
        reason
    }

    /// Takes the place of the node's session before it. False: there is a newer one.
    fn hold(&self, node: &str, held: Session) -> bool {
        let mut sessions = self.sessions();
        if let Some(before) = sessions.get(node) {
            if before.epoch > held.epoch {
                return false;
            }
            before.end.send_replace(true);
        }
        sessions.insert(node.to_owned(), held);
        true
    }

    async fn converse(
        &self,
        hello: &Hello,
        opened: Opened,
        mut inbound: impl Stream<Item = AgentMessage> + Unpin + Send,
        outbound: mpsc::Sender<ServerMessage>,
        end: watch::Sender<bool>,
    ) -> SessionEnd {
        let Opened {
            epoch,
            registration,
            pending,
        } = opened;
        let node = hello.node_name.as_str();
        let mut ended = end.subscribe();
        let replica = self.replica().clone();
        let writer = report::Writer::new(self.registry().clone(), node, epoch);
        let registers_later = writer.registers_later();
        let mut stays_away = matches!(registration, Registration::StayAway(_));
        if !registers_later {
            let registering = writer.register(hello, &registration).boxed();
            match self.0.write_slots.run(registering).await {
                Ok(()) => {}
                Err(report::ReportError::Fenced(reason)) => return SessionEnd::Fenced(reason),
                Err(error) => return SessionEnd::Unavailable(error.to_string()),
            }
        }
        drop(registration);

        let is_resumed = hello.held.is_some();
        let welcome = self.welcome(epoch, is_resumed);
        if outbound.send(welcome).await.is_err() {
            return SessionEnd::Closed;
        }
        // It vouches until the first heartbeat, which may be seconds after a slow opening.
        let mut pending = Some(pending);
        let (reports, worker) = report::worker(
            writer.clone(),
            hello,
            self.0.write_slots.clone(),
            outbound.clone(),
        );
        let follow = Follow {
            node: node.to_owned(),
            epoch,
            wants_own_node: hello.wants_own_node,
            held: hello
                .held
                .iter()
                .flat_map(|held| &held.tags)
                .copied()
                .collect(),
            sender: outbound.clone(),
            reports: reports.clone(),
            end,
        };
        let heartbeats = Notify::new();
        let mut snapshot = (self.send_snapshot(follow, is_resumed, &heartbeats).boxed()).fuse();
        if registers_later {
            reports.register(hello);
        }
        let cluster_id = replica.view().cluster.to_string();
        let has_moved = !hello.cluster_id.is_empty() && hello.cluster_id != cluster_id;
        let unassigned = watch::Sender::new(if hello.reports_unassigned_pods {
            Report::Awaited
        } else {
            Report::Unsupported
        });
        let recording =
            self.clone()
                .record_reports(node.to_owned(), has_moved, unassigned.subscribe());
        let _recording =
            AbortOnDropHandle::new(tokio::spawn(tasks::finite("unassigned-pods", recording)));
        // Ends with the session, however that ends.
        let mut worker = AbortOnDropHandle::new(tokio::spawn(worker)).fuse();
        let (node_key, began) = (writer.node_key(), Instant::now());
        loop {
            let next = tokio::select! {
                biased;
                _ = ended.wait_for(|end| *end) => break SessionEnd::Unavailable("the session was closed by this server".to_owned()),
                // Without the worker, heartbeats would keep alive a session whose reports are lost.
                Err(error) = &mut worker => break SessionEnd::Unavailable(format!("failed to write the node's reports: {error}")),
                Err(end) = &mut snapshot => break end,
                next = timeout(SESSION_TIMEOUT, inbound.next()) => next,
            };
            let kind = match next {
                Err(_) => break SessionEnd::Silent,
                Ok(None) => break SessionEnd::Closed,
                Ok(Some(AgentMessage { kind: None })) => continue,
                Ok(Some(AgentMessage { kind: Some(kind) })) => kind,
            };
            self.heard(node, epoch);
            drop(pending.take());
            match kind {
                agent_message::Kind::Hello(_) => {
                    break SessionEnd::Protocol("duplicate Hello".to_owned());
                }
                agent_message::Kind::Heartbeat(_) => {
                    heartbeats.notify_waiters();
                    let view = replica.view();
                    let ack = HeartbeatAck {
                        revision: view.revision,
                        takes_stop_signals: view.level >= eventstore::VERSION_KUBERNETES_1_38,
                    };
                    if outbound
                        .try_send(message(server_message::Kind::HeartbeatAck(ack)))
                        .is_err()
                    {
                        break SessionEnd::Slow;
                    }

                    match view.get(&node_key) {
                        Some(stored) => {
                            stays_away = false;
                            reports.repair_node(stored);
                        }
                        None if stays_away && began.elapsed() < COLLECTION_DELAY => {}
                        None if stays_away => reports.collect_pods(),
                        // The next Hello decides whether it returns. The answer above has told the agent a revision with the deletion.
                        None => break SessionEnd::NodeDeleted,
                    }
                }
                agent_message::Kind::StreamData(data) => self.stream_data(node, data),
                agent_message::Kind::Usage(usage) => self.keep_usage(node, epoch, usage),
                agent_message::Kind::PodStatus(status) => reports.pod_status(status),
                agent_message::Kind::PodGone(gone) => reports.pod_gone(gone),
                agent_message::Kind::NodeStatus(status) => reports.node_status(status),
                agent_message::Kind::PodEvent(event) => reports.pod_event(event),
                agent_message::Kind::VolumeReport(report) => reports.volume(report),
                agent_message::Kind::UnassignedPods(report) => {
                    if report.epoch == epoch && report.cluster_id == cluster_id {
                        unassigned.send_replace(Report::Pods(report.pods));
                    }
                }
            }
            if let Some(reason) = reports.fenced() {
                let fenced = Fenced {
                    reason: reason.clone(),
                    epoch,
                };
                // Ending anyway.
                let _ = outbound.try_send(message(server_message::Kind::Fenced(fenced)));
                break SessionEnd::Fenced(reason);
            }
        }
    }

    fn welcome(&self, epoch: u64, is_resumed: bool) -> ServerMessage {
        let view = self.replica().view();
        message(server_message::Kind::Welcome(Welcome {
            epoch,
            cluster_id: view.cluster.to_string(),
            revision: view.revision,
            heartbeat_ms: HEARTBEAT_MS,
            usage_period_ms: self.usage_period().as_millis() as u32,
            session_timeout_ms: SESSION_TIMEOUT.as_millis() as u32,
            lineage: Some(lineage_of(&view)),
            is_resumed,
            takes_stop_signals: view.level >= eventstore::VERSION_KUBERNETES_1_38,
        }))
    }

    fn heard(&self, node: &str, epoch: u64) {
        if let Some(held) = self
            .sessions()
            .get_mut(node)
            .filter(|held| held.epoch == epoch)
        {
            held.heard = Instant::now();
        }
    }
}
