//! The server's half of one session, from Hello to its end.

use super::handover::Report;
use super::identity::AgentIdentity;
use super::late_loss::LateLoss;
use super::outbound::message;
use super::route::Follow;
use super::{Hub, Session, report};
use agent_protocol::proto::{
    AgentMessage, Fenced, HeartbeatAck, Hello, Lineage, ServerMessage, Welcome, agent_message,
    server_message,
};
use agent_protocol::{has_nodes_of, replaces};
use eventstore::{Actor, Cause, Command, Intent, Rejection, View};
use futures::FutureExt;
use futures::{Stream, StreamExt};
use recovery::new_cluster::{fork, lineage};
use replica::{Draft, ProposeError, Replica, Topic};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// An agent that is refused tries again well within this time.
const AHEAD_WARNING_LIFETIME: Duration = Duration::from_secs(120);
const OPEN_ATTEMPTS: u32 = 8;
const HEARTBEAT_MS: u32 = 2_000;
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
        let epoch = match self
            .0
            .write_slots
            .run(self.open(&identity, &hello).boxed())
            .await
        {
            Ok(epoch) => epoch,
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
        let end = watch::Sender::new(false);
        let held = Session {
            epoch,
            sender: outbound.clone(),
            heard: Instant::now(),
            streams: BTreeMap::new(),
            usage: None,
            end: end.clone(),
        };
        if !self.hold(&node, held) {
            return SessionEnd::Fenced(format!("{node} has opened a newer session"));
        }
        let reason = self.converse(&hello, epoch, inbound, outbound, end).await;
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

    /// Checks Hello and proposes the session's opening; its revision is the epoch.
    async fn open(&self, identity: &AgentIdentity, hello: &Hello) -> Result<u64, SessionEnd> {
        if !identity.may_be(&hello.node_name, hello.simulated) {
            return Err(SessionEnd::Fenced(format!(
                "the certificate does not belong to node {:?}",
                hello.node_name
            )));
        }
        let replica = self.replica();
        let deadline = Instant::now() + OPEN_TIMEOUT;
        // The revisions of a replaced cluster say nothing about this one.
        let at_least = if replaces_cluster_of(&replica.view(), hello) {
            0
        } else {
            hello.last_revision
        };
        let view = replica.not_older_than(at_least, deadline).await;
        if view.is_err() {
            warn_if_ahead(replica, hello, deadline).await;
        }
        let view = view.map_err(|late| SessionEnd::Unavailable(late.to_string()))?;
        check_cluster(&view, hello).map_err(SessionEnd::Fenced)?;
        // The certificate of simulated nodes is good for any name that is not a real node's. A fork has no real nodes.
        let must_be_simulated = !identity.may_be(&hello.node_name, false) && !fork::is_fork(&view);
        let mut attempts = 1;
        loop {
            let mut expectations = Vec::new();
            if must_be_simulated {
                let checked = report::check_simulated(&replica.view(), &hello.node_name);
                expectations.push(checked.map_err(SessionEnd::Fenced)?);
            }
            let actor = Actor::Server {
                name: replica.name().into(),
            };
            let command = Command::OpenSession {
                node: hello.node_name.as_str().into(),
                server: replica.name().into(),
            };
            let draft = Draft {
                intent: Intent::Session,
                expectations,
                command,
            };
            let mut request = replica.request(actor, Cause::default());
            match replica.propose(&mut request, draft, deadline).await {
                Ok(opened) => return Ok(opened.revision()),
                // A controller changed the Node after the check.
                Err(ProposeError::Rejected(Rejection::Expectation { current, .. }))
                    if attempts < OPEN_ATTEMPTS =>
                {
                    attempts += 1;
                    replica
                        .not_older_than(current.unwrap_or(0), deadline)
                        .await
                        .map_err(|late| SessionEnd::Unavailable(late.to_string()))?;
                }
                Err(error) => return Err(SessionEnd::Unavailable(error.to_string())),
            }
        }
    }

    async fn converse(
        &self,
        hello: &Hello,
        epoch: u64,
        mut inbound: impl Stream<Item = AgentMessage> + Unpin + Send,
        outbound: mpsc::Sender<ServerMessage>,
        end: watch::Sender<bool>,
    ) -> SessionEnd {
        let node = hello.node_name.as_str();
        let mut ended = end.subscribe();
        let replica = self.replica().clone();
        let writer = report::Writer::new(self.registry().clone(), node, epoch);
        let registers_later = writer.registers_later();
        if !registers_later
            && let Err(error) = self.0.write_slots.run(writer.register(hello).boxed()).await
        {
            return match error {
                report::ReportError::Fenced(reason) => SessionEnd::Fenced(reason),
                other => SessionEnd::Unavailable(other.to_string()),
            };
        }
        let welcome = Welcome {
            epoch,
            cluster_id: replica.view().cluster.to_string(),
            revision: replica.view().revision,
            heartbeat_ms: HEARTBEAT_MS,
            usage_period_ms: self.usage_period().as_millis() as u32,
            session_timeout_ms: SESSION_TIMEOUT.as_millis() as u32,
            lineage: Some(lineage_of(&replica.view())),
            is_resumed: hello.held.is_some(),
        };
        if outbound
            .send(message(server_message::Kind::Welcome(welcome)))
            .await
            .is_err()
        {
            return SessionEnd::Closed;
        }
        let (reports, worker) =
            report::worker(writer.clone(), self.0.write_slots.clone(), outbound.clone());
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
        if self.0.router.send(follow).await.is_err() {
            return SessionEnd::Unavailable("this server is stopping".to_owned());
        }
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
        let mut late_loss = LateLoss::new(writer.node_key(), epoch);
        loop {
            let next = tokio::select! {
                biased;
                _ = ended.wait_for(|end| *end) => break SessionEnd::Unavailable("the session was closed by this server".to_owned()),
                // Without the worker, heartbeats would keep alive a session whose reports are lost.
                Err(error) = &mut worker => break SessionEnd::Unavailable(format!("failed to write the node's reports: {error}")),
                next = timeout(SESSION_TIMEOUT, inbound.next()) => next,
            };
            let kind = match next {
                Err(_) => break SessionEnd::Silent,
                Ok(None) => break SessionEnd::Closed,
                Ok(Some(AgentMessage { kind: None })) => continue,
                Ok(Some(AgentMessage { kind: Some(kind) })) => kind,
            };
            self.heard(node, epoch);
            match kind {
                agent_message::Kind::Hello(_) => {
                    break SessionEnd::Protocol("duplicate Hello".to_owned());
                }
                agent_message::Kind::Heartbeat(_) => {
                    if !registers_later && late_loss.has_happened(&replica.view()) {
                        let reason = "the Node was marked as lost, and must register again";
                        break SessionEnd::Unavailable(reason.to_owned());
                    }
                    let ack = HeartbeatAck {
                        revision: replica.view().revision,
                    };
                    if outbound
                        .try_send(message(server_message::Kind::HeartbeatAck(ack)))
                        .is_err()
                    {
                        break SessionEnd::Slow;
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

fn lineage_of(view: &View) -> Lineage {
    let lineage = lineage::read(view);
    Lineage {
        ancestors: lineage.ancestors.iter().map(ToString::to_string).collect(),
        restored_ms: lineage.restored_ms,
    }
}

/// An agent's word only warns, because any node could otherwise stop the servers.
async fn warn_if_ahead(replica: &Replica, hello: &Hello, deadline: Instant) {
    let Ok(view) = replica.linearizable(deadline).await else {
        return;
    };
    if hello.cluster_id == view.cluster.to_string() && hello.last_revision > view.revision {
        let warning = format!(
            "node {} has seen revision {}, which this cluster has not reached, and so cannot connect. If the servers' disks were rolled back, \
 recover from the archive, or keep this state with 'reckon server --recover-from-disk'",
            hello.node_name, hello.last_revision
        );
        replica
            .notices()
            .raise(Topic::AgentAhead, warning, AHEAD_WARNING_LIFETIME);
    }
}

/// Whether this cluster was restored in the place of the agent's.
fn replaces_cluster_of(view: &View, hello: &Hello) -> bool {
    let theirs = hello.lineage.clone().unwrap_or_default();
    !lineage::read(view).is_drill
        && replaces(
            (&view.cluster.to_string(), &lineage_of(view)),
            (&hello.cluster_id, &theirs),
        )
}

/// Refuses an agent that would refuse this cluster's Welcome, before its Node is registered as ready.
fn check_cluster(view: &View, hello: &Hello) -> Result<(), String> {
    let (ours, theirs) = (view.cluster.to_string(), &hello.cluster_id);
    let may_move = || hello.lineage.is_some() && replaces_cluster_of(view, hello);
    if theirs.is_empty() || has_nodes_of(&ours, theirs) || may_move() {
        return Ok(());
    }
    Err(format!(
        "this is cluster {ours}, the agent belongs to {theirs}"
    ))
}

impl From<ProposeError> for SessionEnd {
    fn from(error: ProposeError) -> Self {
        Self::Unavailable(error.to_string())
    }
}
