//! A server's own state.

use crate::{CertificateStatus, EncryptionSummary, HistorySize, RecoveryStatus};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

/// One server's state. It answers without a leader too.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Status {
    /// The server's name.
    pub name: String,
    /// Its member id.
    pub id: u64,
    /// The leader's name, if it knows one.
    pub leader: Option<String>,
    /// Its Raft term.
    pub term: u64,
    /// `leader`, `follower`, `candidate`, `learner` or `stopped`.
    pub role: String,
    /// The last revision that it has applied.
    pub revision: u64,
    /// The last log index that it has applied.
    pub applied: u64,
    /// The digest of its history, in hexadecimal.
    pub digest: String,
    /// The log's clock, in RFC 3339.
    pub clock: String,
    /// Why it serves no requests.
    pub fault: Option<String>,
    /// Whether its history has diverged from the majority's.
    pub fenced: bool,
    /// Whether no leader with a majority has answered it for 5 s. Absent if false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub majority_lost: bool,
    /// Problems that do not keep it from serving.
    pub warnings: Vec<String>,
    /// For people: each setting that differs between the servers that answer this one, with their values.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub differing_settings: Vec<String>,
    /// The members that it knows.
    pub members: Vec<Peer>,
    /// Which voters the cluster can lose now, as it sees the links between the members.
    pub resilience: Resilience,
    /// The oldest retained revision; 0 if nothing was pruned.
    pub horizon: u64,
    /// The same for the resources that have a horizon of their own.
    pub horizons: BTreeMap<String, u64>,
    /// The number of holds on history.
    pub holds: usize,
    /// The size and growth of its history. Absent just after its start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<HistorySize>,
    /// Its flags that replace parts of the retention policy while it leads.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub retention_flags: Vec<String>,
    /// The format level.
    pub level: u32,
    /// The highest format level that it reads.
    pub supported_level: u32,
    /// The cluster's id.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub cluster: Option<Uuid>,
    /// The encryption of Secrets.
    pub secrets: EncryptionSummary,
    /// Present with `--archive`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveStatus>,
    /// Whether the cluster can be recovered from that archive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery: Option<RecoveryStatus>,
    /// The number of built-in volumes that have data, which no backup of Reckon's holds. Absent before 0.7.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volumes_without_backup: Option<usize>,
    /// The background check of its stored data.
    pub scrub: ScrubStatus,
    /// Its CAs, its own certificate, and those of the 100 connected nodes that expire first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<CertificateStatus>,
    /// Present if it records another cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mirror: Option<crate::MirrorStatus>,
    /// The program that it runs.
    #[serde(flatten)]
    pub build: Build,
}

/// One server's view of the members and their links, by their names. A broken link shows after about 5 s, and a lag after 15 s.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Resilience {
    /// The voters of which any one can stop, and leave a majority that takes writes.
    pub can_lose: Vec<String>,
    /// The voters without which no majority takes writes.
    pub cannot_lose: Vec<String>,
    /// The other voters: the answer depends on something that no server has reported, or on who wins an election.
    pub unknown: Vec<String>,
    /// The members that are known to run.
    pub up: Vec<String>,
    /// The members that no running server reaches, and that this one does not hear.
    pub down: Vec<String>,
    /// The broken links, except those to members that are down.
    pub broken_links: Vec<BrokenLink>,
    /// The voters that are not down, and yet do not count towards a majority.
    pub not_counted: Vec<NotCounted>,
}

/// A voter that would not store a new entry.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct NotCounted {
    /// The voter's name.
    pub name: String,
    /// `LowOnSpace`, `Silent` or `Behind`.
    pub reason: String,
    /// The reason as a clause.
    pub message: String,
}

/// One server's calls do not reach another.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct BrokenLink {
    /// The server that calls.
    pub from: String,
    /// The server that it does not reach.
    pub to: String,
}

/// A server's background check of its stored data, and the damage that it knows of.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ScrubStatus {
    /// Whether a pass has begun and is not complete.
    pub running: bool,
    /// The bytes that this pass has checked.
    pub checked_bytes: u64,
    /// When the last complete pass ended, in RFC 3339.
    pub last_pass: Option<String>,
    /// The bytes that it checked.
    pub last_pass_bytes: u64,
    /// The first damage found, by the check or by any read, until the state is rebuilt.
    pub damage: Option<String>,
    /// Whether the server is copying or verifying another server's state.
    pub rebuilding: bool,
}

/// The program that a server runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Build {
    /// The program's version. Absent if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The commit that the program was built from, or `unknown` for a build without git. Absent if the version is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
}

/// A member, as one server knows it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Peer {
    /// Its member id.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// Its `host:port`.
    pub address: String,
    /// False for a learner.
    pub voter: bool,
    /// Whether the leader has heard from it recently. Null unless the leader answers.
    pub answers: Option<bool>,
}

/// The state of the continuous backup.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ArchiveStatus {
    /// Its location.
    pub url: String,
    /// The last archived revision, if it is known.
    pub revision: Option<u64>,
    /// The age in seconds of the oldest event that is not archived.
    pub lag_s: u64,
    /// The files that this server has written since it started.
    pub files: u64,
    /// Their size.
    pub bytes: u64,
    /// This server's failed attempts since it started.
    pub failures: u64,
    /// Why the last attempt failed.
    pub error: Option<String>,
}
