//! The agent's side of the session protocol, as a state machine without I/O: server messages in, commands out.
//!
//! It rejects stale input: a Welcome with an old epoch or revision, and any pod or object older than the version already received.
//! The submodules connect to a server (`dial`), keep the session open (`link`) and queue reports (`outbox`).

pub(crate) mod delivery;
pub mod dial;
pub(crate) mod jitter;
pub mod link;
pub mod objects;
pub mod outbox;
pub mod tokens;

use agent_protocol::{has_nodes_of, replaces};
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use thiserror::Error;

use crate::proto::{self, server_message::Kind};
use crate::session::dial::Uplink;

/// Heartbeats when Welcome leaves it to the agent.
pub const DEFAULT_HEARTBEAT_MS: u32 = 2_000;
/// Silence after which a session is given up, when Welcome leaves it to the agent.
pub const DEFAULT_SESSION_TIMEOUT_MS: u32 = 10_000;
/// Keys of removed pods and objects whose revisions are remembered. Past it the lowest revisions are forgotten: they are below
/// every snapshot that would still be accepted.
const MAX_TOMBSTONES: usize = 4_096;

/// What outlives a session, and, but for the revisions of keys, the process.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Seen {
    pub cluster_id: String,
    pub epoch: u64,
    pub revision: u64,
    /// The cluster's [`proto::Lineage`].
    #[serde(default)]
    pub ancestors: Vec<String>,
    #[serde(default)]
    pub restored_ms: i64,
}

impl Seen {
    fn lineage(&self) -> proto::Lineage {
        proto::Lineage {
            ancestors: self.ancestors.clone(),
            restored_ms: self.restored_ms,
        }
    }
}

/// What the server's messages amount to, once they have passed.
#[derive(Debug, Clone)]
pub enum Command {
    Welcomed {
        epoch: u64,
        cluster_id: String,
        /// The snapshot leaves out unchanged pods and objects.
        is_resumed: bool,
    },
    /// A pod to run, or one of this node's that has changed.
    Assign {
        pod: Value,
        revision: u64,
    },
    /// The pod's object is gone.
    Remove {
        uid: String,
        namespace: String,
        name: String,
    },
    /// A ConfigMap, Secret, claim or PersistentVolume; `None`: it does not exist.
    Object {
        key: ObjectKey,
        object: Option<Value>,
    },
    Volume(proto::VolumeOrder),
    Hold(proto::PodHold),
    /// All this node's pods were named: these. What else runs may go.
    Complete {
        uids: BTreeSet<String>,
    },
    Stream(StreamCommand),
    /// The server found the status invalid.
    StatusRejected {
        uid: String,
        reason: String,
    },
}

#[derive(Debug, Clone)]
pub enum StreamCommand {
    /// A session was opened: its tunnels go this way.
    Connected(Uplink),
    Tunnel {
        id: u64,
        request: proto::TunnelRequest,
    },
    Open {
        id: u64,
        credit_bytes: u64,
        logs: proto::Logs,
    },
    Credit {
        id: u64,
        bytes: u64,
    },
    Close {
        id: u64,
    },
    /// The session that carried the streams is over.
    CloseAll,
}

/// (resource, namespace, name), as in the log's keys.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectKey {
    pub resource: String,
    pub namespace: String,
    pub name: String,
}

/// Why a session can't go on. The agent dials the next server.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Refusal {
    #[error(
        "cluster id mismatch: the server belongs to cluster {theirs}, this agent to {ours}; check the server address"
    )]
    OtherCluster { ours: String, theirs: String },
    #[error("stale session: epoch {theirs} is not newer than the agent's last epoch, {ours}")]
    OldEpoch { ours: u64, theirs: u64 },
    #[error("the server is behind: it is at revision {theirs}, and this agent has seen {ours}")]
    Behind { ours: u64, theirs: u64 },
    #[error("the server ended the session: {0}")]
    Fenced(String),
    #[error("protocol error: {0}")]
    Protocol(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Opening,
    Snapshot,
    Live,
}

/// The last version of a pod or an object that was received.
#[derive(Debug, Clone, Copy)]
struct Version {
    revision: u64,
    /// 0 for an absent object.
    tag: u64,
}

/// One agent's session, and what it remembers from those before.
#[derive(Debug)]
pub struct Session {
    seen: Seen,
    phase: Phase,
    heartbeat_ms: u32,
    session_timeout_ms: u32,
    usage_period_ms: u32,
    /// Key of a pod (its namespace and name) to its uid and version.
    pods: BTreeMap<(String, String), (String, Version)>,
    objects: BTreeMap<ObjectKey, Version>,
    /// Revisions at which keys went.
    removed: BTreeMap<(String, String), u64>,
    named: BTreeSet<String>,
    /// Whether the last snapshot that did not resume was received to its end.
    can_resume: bool,
    /// Whether this process has had a Welcome.
    was_welcomed: bool,
}

impl Session {
    pub fn new(seen: Seen) -> Self {
        Session {
            seen,
            phase: Phase::Opening,
            heartbeat_ms: DEFAULT_HEARTBEAT_MS,
            session_timeout_ms: DEFAULT_SESSION_TIMEOUT_MS,
            usage_period_ms: 0,
            pods: BTreeMap::new(),
            objects: BTreeMap::new(),
            removed: BTreeMap::new(),
            named: BTreeSet::new(),
            can_resume: false,
            was_welcomed: false,
        }
    }

    pub fn seen(&self) -> &Seen {
        &self.seen
    }

    pub fn heartbeat_ms(&self) -> u32 {
        self.heartbeat_ms
    }

    pub fn session_timeout_ms(&self) -> u32 {
        self.session_timeout_ms
    }

    /// 0 if the server takes no usage reports.
    pub fn usage_period_ms(&self) -> u32 {
        self.usage_period_ms
    }

    /// Whether the server has said Welcome.
    pub fn is_open(&self) -> bool {
        self.phase != Phase::Opening
    }

    /// Whether this session's snapshot has ended.
    pub fn has_snapshot(&self) -> bool {
        self.phase == Phase::Live
    }

    /// A connection was made: what comes next must be a Welcome.
    pub fn reopen(&mut self) {
        self.phase = Phase::Opening;
        self.named.clear();
    }

    /// The Hello that opens a session with what this agent has seen.
    pub fn hello(&self, node_name: &str, node: &Value, simulated: bool) -> proto::Hello {
        proto::Hello {
            node_name: node_name.to_owned(),
            node: node.to_string().into_bytes(),
            version: concat!("reckon-agent/", env!("CARGO_PKG_VERSION")).to_owned(),
            simulated,
            last_revision: self.seen.revision,
            last_epoch: self.seen.epoch,
            cluster_id: self.seen.cluster_id.clone(),
            serves_tunnels: true,
            wants_own_node: !simulated,
            reports_needed_space: true,
            reports_unassigned_pods: !simulated,
            lineage: Some(self.seen.lineage()),
            held: None,
            is_reconnect: self.was_welcomed,
        }
    }

    /// What the next snapshot may leave out. `is_kept` says whether the node still has an object.
    pub fn held(&self, is_kept: impl Fn(&ObjectKey) -> bool) -> Option<proto::Held> {
        let pods = self.pods.values().map(|(_, version)| version.tag);
        let objects = self.objects.iter().filter(|(key, _)| is_kept(key));
        let tags = pods.chain(objects.map(|(_, version)| version.tag));
        self.can_resume.then(|| proto::Held {
            tags: tags.filter(|tag| *tag != 0).collect(),
        })
    }

    /// One message of the server. `Ok(None)`: nothing to do, or older than what is held.
    pub fn receive(&mut self, message: proto::ServerMessage) -> Result<Option<Command>, Refusal> {
        let Some(kind) = message.kind else {
            // A kind that this agent does not know yet: a newer server must be able to add one.
            return Ok(None);
        };
        match (self.phase, kind) {
            (_, Kind::Fenced(fenced)) => {
                self.seen.epoch = self.seen.epoch.max(fenced.epoch);
                Err(Refusal::Fenced(fenced.reason))
            }
            (Phase::Opening, Kind::Welcome(welcome)) => self.welcome(welcome).map(Some),
            (Phase::Opening, other) => Err(Refusal::Protocol(format!(
                "received {} before Welcome",
                name_of(&other)
            ))),
            (_, Kind::Welcome(_)) => Err(Refusal::Protocol("received a second Welcome".to_owned())),
            (_, Kind::PodAssigned(assigned)) => self.assigned(assigned),
            (_, Kind::PodRemoved(removed)) => Ok(self.removed(removed)),
            (_, Kind::Object(object)) => self.object(object),
            (_, Kind::VolumeOrder(order)) => Ok(Some(Command::Volume(order))),
            (_, Kind::PodHold(hold)) => Ok(Some(Command::Hold(hold))),
            (Phase::Snapshot, Kind::SnapshotEnd(end)) => {
                self.phase = Phase::Live;
                self.advance(end.revision);
                self.can_resume = true;
                let mut uids = std::mem::take(&mut self.named);
                let unchanged = BTreeSet::from_iter(end.unchanged_pods);
                let held = self
                    .pods
                    .values()
                    .filter(|(_, it)| unchanged.contains(&it.tag));
                uids.extend(held.map(|(uid, _)| uid.clone()));
                self.pods.retain(|_, (uid, _)| uids.contains(uid));
                Ok(Some(Command::Complete { uids }))
            }
            (_, Kind::SnapshotEnd(_)) => Err(Refusal::Protocol(
                "received a second SnapshotEnd".to_owned(),
            )),
            (_, Kind::HeartbeatAck(ack)) => {
                self.advance(ack.revision);
                Ok(None)
            }
            (_, Kind::StreamOpen(open)) => Ok(match open.kind {
                Some(proto::stream_open::Kind::Logs(logs)) => {
                    Some(Command::Stream(StreamCommand::Open {
                        id: open.id,
                        credit_bytes: open.credit_bytes,
                        logs,
                    }))
                }
                Some(proto::stream_open::Kind::Tunnel(request)) => {
                    let id = open.id;
                    Some(Command::Stream(StreamCommand::Tunnel { id, request }))
                }
                None => None,
            }),
            (_, Kind::StreamCredit(credit)) => Ok(Some(Command::Stream(StreamCommand::Credit {
                id: credit.id,
                bytes: credit.bytes,
            }))),
            (_, Kind::StreamClose(close)) => {
                Ok(Some(Command::Stream(StreamCommand::Close { id: close.id })))
            }
            (_, Kind::PodStatusRejected(rejected)) => Ok(Some(Command::StatusRejected {
                uid: rejected.uid,
                reason: rejected.reason,
            })),
        }
    }

    /// Refuses a server of another cluster, and one that is behind what this agent has seen.
    fn check_continues(&self, welcome: &proto::Welcome) -> Result<(), Refusal> {
        let known = !self.seen.cluster_id.is_empty();
        if known && !has_nodes_of(&welcome.cluster_id, &self.seen.cluster_id) {
            return Err(Refusal::OtherCluster {
                ours: self.seen.cluster_id.clone(),
                theirs: welcome.cluster_id.clone(),
            });
        }
        if welcome.epoch <= self.seen.epoch {
            return Err(Refusal::OldEpoch {
                ours: self.seen.epoch,
                theirs: welcome.epoch,
            });
        }
        if welcome.revision < self.seen.revision {
            return Err(Refusal::Behind {
                ours: self.seen.revision,
                theirs: welcome.revision,
            });
        }
        Ok(())
    }

    fn welcome(&mut self, mut welcome: proto::Welcome) -> Result<Command, Refusal> {
        let lineage = welcome.lineage.take().unwrap_or_default();
        let ours = (self.seen.cluster_id.as_str(), &self.seen.lineage());
        if !replaces((&welcome.cluster_id, &lineage), ours) {
            self.check_continues(&welcome)?;
        }
        if self.seen.cluster_id != welcome.cluster_id {
            // What was seen of single keys may be of what the cluster has lost: there they stand at earlier revisions now.
            self.pods.clear();
            self.objects.clear();
            self.removed.clear();
        }
        self.seen = Seen {
            cluster_id: welcome.cluster_id.clone(),
            epoch: welcome.epoch,
            revision: welcome.revision,
            ancestors: lineage.ancestors,
            restored_ms: lineage.restored_ms,
        };
        self.heartbeat_ms = or_default(welcome.heartbeat_ms, DEFAULT_HEARTBEAT_MS);
        self.session_timeout_ms =
            or_default(welcome.session_timeout_ms, DEFAULT_SESSION_TIMEOUT_MS);
        self.usage_period_ms = welcome.usage_period_ms;
        self.phase = Phase::Snapshot;
        self.was_welcomed = true;
        self.can_resume &= welcome.is_resumed;
        self.named.clear();
        Ok(Command::Welcomed {
            epoch: welcome.epoch,
            cluster_id: welcome.cluster_id,
            is_resumed: welcome.is_resumed,
        })
    }

    fn assigned(&mut self, assigned: proto::PodAssigned) -> Result<Option<Command>, Refusal> {
        let pod: Value = serde_json::from_slice(&assigned.pod).map_err(|error| {
            Refusal::Protocol(format!("received a pod that is not valid JSON: {error}"))
        })?;
        let text = |field: &str| {
            pod["metadata"][field]
                .as_str()
                .unwrap_or_default()
                .to_owned()
        };
        let (key, uid) = ((text("namespace"), text("name")), text("uid"));
        if uid.is_empty() || key.1.is_empty() {
            return Err(Refusal::Protocol(
                "received a pod without a name or uid".to_owned(),
            ));
        }
        if self
            .removed
            .get(&key)
            .is_some_and(|revision| assigned.revision <= *revision)
        {
            return Ok(None);
        }
        if self.phase == Phase::Snapshot {
            self.named.insert(uid.clone());
        }
        if let Some((held, Version { revision, .. })) = self.pods.get(&key)
            && (assigned.revision < *revision
                || (assigned.revision == *revision && self.phase == Phase::Live && *held == uid))
        {
            return Ok(None);
        }
        self.advance(assigned.revision);
        let version = Version {
            revision: assigned.revision,
            tag: assigned.tag,
        };
        self.pods.insert(key, (uid, version));
        Ok(Some(Command::Assign {
            pod,
            revision: assigned.revision,
        }))
    }

    fn removed(&mut self, removed: proto::PodRemoved) -> Option<Command> {
        // The answer to the status of a static pod that has no mirror pod.
        if crate::resources::admission::is_static_uid(&removed.uid) {
            return None;
        }
        let key = (removed.namespace.clone(), removed.name.clone());
        match self.pods.get(&key) {
            // Another pod has taken the name since: what is gone is the one before.
            Some((uid, _)) if *uid != removed.uid => {}
            Some((_, held)) if removed.revision < held.revision => return None,
            // The answer to a status report can overtake the snapshot, which after a restore may have an older pod of this name.
            None if self.phase == Phase::Snapshot => {}
            _ => {
                self.pods.remove(&key);
                self.removed.insert(key, removed.revision);
                self.forget_oldest();
            }
        }
        self.advance(removed.revision);
        self.named.remove(&removed.uid);
        Some(Command::Remove {
            uid: removed.uid,
            namespace: removed.namespace,
            name: removed.name,
        })
    }

    fn object(&mut self, object: proto::Object) -> Result<Option<Command>, Refusal> {
        let key = ObjectKey {
            resource: object.resource,
            namespace: object.namespace,
            name: object.name,
        };
        if self
            .objects
            .get(&key)
            .is_some_and(|held| object.revision < held.revision)
        {
            return Ok(None);
        }
        let body = match object.json {
            None => None,
            Some(bytes) => Some(serde_json::from_slice(&bytes).map_err(|error| {
                Refusal::Protocol(format!(
                    "{} {} is not valid JSON: {error}",
                    key.resource, key.name
                ))
            })?),
        };
        self.advance(object.revision);
        let version = Version {
            revision: object.revision,
            tag: object.tag,
        };
        self.objects.insert(key.clone(), version);
        if self.objects.len() > MAX_TOMBSTONES
            && let Some(oldest) = self
                .objects
                .iter()
                .min_by_key(|(_, version)| version.revision)
                .map(|(key, _)| key.clone())
        {
            self.objects.remove(&oldest);
        }
        Ok(Some(Command::Object { key, object: body }))
    }

    fn advance(&mut self, revision: u64) {
        self.seen.revision = self.seen.revision.max(revision);
    }

    fn forget_oldest(&mut self) {
        if self.removed.len() > MAX_TOMBSTONES
            && let Some(oldest) = self
                .removed
                .iter()
                .min_by_key(|(_, revision)| **revision)
                .map(|(key, _)| key.clone())
        {
            self.removed.remove(&oldest);
        }
    }
}

fn or_default(value: u32, default: u32) -> u32 {
    if value == 0 { default } else { value }
}

fn name_of(kind: &Kind) -> &'static str {
    match kind {
        Kind::Welcome(_) => "Welcome",
        Kind::PodAssigned(_) => "PodAssigned",
        Kind::PodRemoved(_) => "PodRemoved",
        Kind::Object(_) => "Object",
        Kind::VolumeOrder(_) => "VolumeOrder",
        Kind::PodHold(_) => "PodHold",
        Kind::SnapshotEnd(_) => "SnapshotEnd",
        Kind::HeartbeatAck(_) => "HeartbeatAck",
        Kind::StreamOpen(_) => "StreamOpen",
        Kind::StreamCredit(_) => "StreamCredit",
        Kind::StreamClose(_) => "StreamClose",
        Kind::Fenced(_) => "Fenced",
        Kind::PodStatusRejected(_) => "PodStatusRejected",
    }
}

#[cfg(test)]
mod restore_tests;
#[cfg(test)]
mod resume_tests;

#[cfg(test)]
mod tests {
    use super::*;

    fn message(kind: Kind) -> proto::ServerMessage {
        proto::ServerMessage { kind: Some(kind) }
    }

    fn welcome(epoch: u64, revision: u64) -> proto::ServerMessage {
        message(Kind::Welcome(proto::Welcome {
            epoch,
            cluster_id: "c".into(),
            revision,
            ..Default::default()
        }))
    }

    fn pod(name: &str, uid: &str, revision: u64) -> proto::ServerMessage {
        let body = serde_json::json!({"metadata": {"namespace": "d", "name": name, "uid": uid}});
        message(Kind::PodAssigned(proto::PodAssigned {
            tag: 0,
            pod: body.to_string().into_bytes(),
            revision,
        }))
    }

    fn gone(name: &str, uid: &str, revision: u64) -> proto::ServerMessage {
        message(Kind::PodRemoved(proto::PodRemoved {
            namespace: "d".into(),
            name: name.into(),
            uid: uid.into(),
            revision,
        }))
    }

    fn end(revision: u64) -> proto::ServerMessage {
        message(Kind::SnapshotEnd(proto::SnapshotEnd {
            revision,
            ..Default::default()
        }))
    }

    /// A word for each answer: what a row of a script expects.
    fn word(answer: Result<Option<Command>, Refusal>) -> String {
        match answer {
            Ok(None) => "-".into(),
            Ok(Some(Command::Welcomed { epoch, .. })) => format!("welcomed {epoch}"),
            Ok(Some(Command::Assign { pod, revision })) => {
                format!(
                    "assign {}@{revision}",
                    pod["metadata"]["uid"].as_str().unwrap()
                )
            }
            Ok(Some(Command::Remove { uid, .. })) => format!("remove {uid}"),
            Ok(Some(Command::Complete { uids })) => {
                format!(
                    "complete {}",
                    uids.into_iter().collect::<Vec<_>>().join(",")
                )
            }
            Ok(Some(other)) => format!("{other:?}"),
            Err(Refusal::OldEpoch { .. }) => "old epoch".into(),
            Err(Refusal::Behind { .. }) => "behind".into(),
            Err(Refusal::Fenced(reason)) => format!("fenced {reason}"),
            Err(other) => other.to_string(),
        }
    }

    fn check(seen: Seen, script: &[(proto::ServerMessage, &str)]) -> Session {
        let mut session = Session::new(seen);
        for (at, (message, expected)) in script.iter().enumerate() {
            assert_eq!(
                &word(session.receive(message.clone())),
                expected,
                "step {at}: {message:?}"
            );
        }
        session
    }

    #[test]
    fn a_snapshot_then_changes() {
        let session = check(
            Seen::default(),
            &[
                (welcome(5, 10), "welcomed 5"),
                (pod("a", "u1", 8), "assign u1@8"),
                (pod("b", "u2", 9), "assign u2@9"),
                (end(10), "complete u1,u2"),
                (pod("a", "u1", 12), "assign u1@12"),
                (pod("a", "u1", 12), "-"),
                (pod("a", "u1", 11), "-"),
                (gone("b", "u2", 13), "remove u2"),
                (pod("b", "u2", 9), "-"),
                (pod("b", "u3", 14), "assign u3@14"),
                (gone("b", "u2", 13), "remove u2"),
                (pod("b", "u3", 15), "assign u3@15"),
            ],
        );
        assert_eq!(
            session.seen(),
            &Seen {
                cluster_id: "c".into(),
                epoch: 5,
                revision: 15,
                ..Seen::default()
            }
        );
    }

    #[test]
    fn what_is_older_is_refused() {
        let seen = Seen {
            cluster_id: "c".into(),
            epoch: 5,
            revision: 10,
            ..Seen::default()
        };
        check(seen.clone(), &[(welcome(5, 20), "old epoch")]);
        check(seen.clone(), &[(welcome(4, 20), "old epoch")]);
        check(seen.clone(), &[(welcome(6, 9), "behind")]);
        check(
            seen.clone(),
            &[(
                pod("a", "u", 11),
                "protocol error: received PodAssigned before Welcome",
            )],
        );
        check(
            seen.clone(),
            &[
                (welcome(6, 10), "welcomed 6"),
                (welcome(7, 11), "protocol error: received a second Welcome"),
            ],
        );
        check(
            Seen {
                cluster_id: "other".into(),
                ..seen
            },
            &[(
                welcome(6, 10),
                "cluster id mismatch: the server belongs to cluster c, this agent to other; check the server address",
            )],
        );
    }

    /// It stands above all that was seen of it before, and single keys may stand below.
    #[test]
    fn a_cluster_recovered_from_one_disk_is_gone_on_with() {
        let welcome = |cluster_id: &str, epoch, revision| {
            message(Kind::Welcome(proto::Welcome {
                epoch,
                cluster_id: cluster_id.into(),
                revision,
                ..Default::default()
            }))
        };
        let before = "5f3b9c1e-7a40-4d2b-9e6f-0c1d2e3f4a5b";
        let after = "5f3b9c1e-7a40-4d2b-8a11-223344556677";
        let mut session = check(
            Seen::default(),
            &[
                (welcome(before, 5, 10), "welcomed 5"),
                (pod("a", "u1", 9), "assign u1@9"),
                (end(10), "complete u1"),
                (pod("a", "u1", 20), "assign u1@20"),
                (gone("b", "u2", 21), "remove u2"),
            ],
        );
        session.reopen();
        for (message, expected) in [
            (welcome(after, 1_000_012, 1_000_012), "welcomed 1000012"),
            (pod("a", "u1", 9), "assign u1@9"),
            (pod("b", "u2", 8), "assign u2@8"),
            (end(1_000_012), "complete u1,u2"),
        ] {
            assert_eq!(word(session.receive(message)), expected);
        }
        assert_eq!(session.seen().cluster_id, after);
        for other in [
            "",
            "c",
            "5f3b9c1e-7a40-4d2c-9e6f-0c1d2e3f4a5b",
            "5f3b9c1e-7a40",
        ] {
            assert!(!has_nodes_of(other, after), "{other}");
        }
    }

    #[test]
    fn a_fence_raises_the_epoch() {
        let fence = message(Kind::Fenced(proto::Fenced {
            reason: "taken over".into(),
            epoch: 9,
        }));
        let mut session = check(
            Seen::default(),
            &[(welcome(5, 1), "welcomed 5"), (fence, "fenced taken over")],
        );
        session.reopen();
        assert_eq!(word(session.receive(welcome(9, 1))), "old epoch");
    }

    #[test]
    fn a_second_snapshot_names_again_what_is_held() {
        let mut session = check(
            Seen::default(),
            &[
                (welcome(5, 10), "welcomed 5"),
                (pod("a", "u1", 8), "assign u1@8"),
                (end(10), "complete u1"),
            ],
        );
        session.reopen();
        for (message, expected) in [
            (welcome(6, 10), "welcomed 6"),
            (pod("a", "u1", 8), "assign u1@8"),
            (gone("a", "u1", 11), "remove u1"),
            (end(11), "complete "),
        ] {
            assert_eq!(word(session.receive(message)), expected);
        }
    }
}
