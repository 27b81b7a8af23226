//! Member records: hidden objects that hold a server's invitation and its desired role.
//!
//! Every membership change is thus an event with an actor. Records outlive their servers, so an id is never reused.

use super::stored;
use crate::{Draft, keys};
use eventstore::{Intent, Key, Time, View};
use serde::{Deserialize, Serialize};
use std::iter::once;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Record {
    pub id: u64,
    pub name: String,
    /// `host:port`
    pub address: String,
    pub wanted: Wanted,
    /// The invitation to join; `None` for an initial member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub invitation: Option<Invitation>,
    /// Set once the server has joined, with a token or a certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub joined: Option<Joined>,
    /// The last request to transfer leadership to or from this server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lead: Option<Lead>,
}

/// A server's desired role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wanted {
    Learner,
    /// Promoted as soon as it has caught up.
    Voter,
    Gone,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Invitation {
    /// The digest of the token's secret. The secret itself is not stored.
    pub digest: String,
    /// Unix time in milliseconds, by the log's clock.
    pub expires_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joined {
    /// The digest of the public key that was signed; only that key may reuse the token. `None` if the server brought its own certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lead {
    /// Transfer leadership to this server.
    Take { at: String },
    /// Transfer leadership away from this server.
    Leave { at: String },
}

impl Record {
    /// Whether the server should be a member, as a voter or a learner.
    pub fn is_wanted(&self) -> bool {
        self.wanted != Wanted::Gone
    }

    /// Whether the invitation has expired, or there is none.
    pub fn expired(&self, view: &View, now: Time) -> bool {
        let written = view
            .get(&key(self.id))
            .map_or(view.revision, |object| object.revision());
        self.invitation.as_ref().is_none_or(|invitation| {
            let expires = Time::from_ms(invitation.expires_ms);
            view.settings.calendar.expiry(expires, written) < now
        })
    }
}

/// The record for an initial member that has no stored record yet.
pub fn of_member(member: &raft::Member) -> Record {
    Record {
        id: member.peer.id,
        name: member.peer.name.clone(),
        address: member.peer.address.clone(),
        wanted: if member.voter {
            Wanted::Voter
        } else {
            Wanted::Learner
        },
        invitation: None,
        joined: Some(Joined { key: None }),
        lead: None,
    }
}

/// All records in the order of their ids.
pub fn all(view: &View) -> Vec<Record> {
    let mut records: Vec<Record> = view
        .list(keys::MEMBERS, None)
        .filter_map(|object| stored::spec(object))
        .collect();
    records.sort_by_key(|record| record.id);
    records
}

pub fn get(view: &View, id: u64) -> Option<Record> {
    stored::spec(view.get(&key(id))?)
}

pub fn key(id: u64) -> Key {
    Key::new(keys::MEMBERS, "", id.to_string())
}

/// Writes `record`, and expects it and the records of `others` to be as in `view`.
pub fn draft(view: &View, intent: Intent, record: &Record, others: &[u64]) -> Draft {
    let others = others.iter().copied().filter(|id| *id != record.id);
    let expectations = once(record.id)
        .chain(others)
        .map(|id| stored::unchanged(view, key(id)))
        .collect();
    let change = stored::put(key(record.id), "Member", record);
    Draft::objects(intent, expectations, vec![change])
}
