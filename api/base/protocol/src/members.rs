//! The cluster's servers, and changes of its membership.

use crate::open_enum::open_enum;
use crate::{Build, ServerEvent};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::ops::Not;

open_enum! {
    /// A server's place in the cluster.
    MemberRole {
        Leader = "leader",
        Voter = "voter",
        Learner = "learner",
        Leaving = "leaving",
        Joining = "joining",
        Invited = "invited",
    }
}

/// The members as the leader knows them.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct MemberList {
    /// The leader's name.
    pub leader: Option<String>,
    /// The members, then the invited servers.
    pub members: Vec<Member>,
    /// After a removal: the keys that no reachable server has any more, with the remedy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// With `events=true`: the latest ten new leaders, and servers that went or returned; newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<ServerEvent>,
}

/// A member or an invited server.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Member {
    /// Its member id, which is never reused.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// Its `host:port`.
    pub address: String,
    /// Its place in the cluster.
    pub role: MemberRole,
    /// For a member: whether the leader has heard from it recently.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answers: Option<bool>,
    /// For a member: the number of log entries that it is behind the leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    /// For an invited server: when its token expires, in RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<Option<String>>,
    /// The program that it runs. Only a `GET` asks the members for it.
    #[serde(flatten)]
    pub build: Build,
}

/// A server to invite.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct MemberRequest {
    /// Its name.
    pub name: String,
    /// The `host:port` at which the other servers reach it.
    pub address: String,
    /// Makes it a voter once it has caught up.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub promote: bool,
    /// The lifetime of its token. The default is a day.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl_seconds: Option<u64>,
}

/// An invited server.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct NewMember {
    /// Its member id.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// Its `host:port`.
    pub address: String,
    /// Whether it becomes a voter once it has caught up.
    pub promote: bool,
    /// The token with which it joins. It is shown only once.
    pub token: String,
    /// When the token expires, in RFC 3339.
    pub expires: String,
    /// The voters' URLs.
    pub servers: Vec<String>,
    /// Whether the answering server can sign certificates.
    pub signs: bool,
    /// The answering server's cluster-wide flags.
    pub flags: Option<Vec<String>>,
}

/// A transfer of leadership.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TransferRequest {
    /// The new leader's name or id. The default is the most up-to-date voter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

/// Where clients and agents reach the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ServerList {
    /// The voters.
    pub servers: Vec<Voter>,
    /// The CA bundle, in PEM.
    pub authority: String,
}

/// A voting server.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Voter {
    /// Its name.
    pub name: String,
    /// Its `https://host:port`.
    pub url: String,
}
