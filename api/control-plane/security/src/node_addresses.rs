//! The addresses that a node is known to have: hidden objects, named after their nodes. A Node's status is only the node's own claim.

use eventstore::{Change, Key, View};
use replica::membership::stored;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

const RESOURCE: &str = eventstore::Hidden::NodeAddresses.name();

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Record {
    /// Where its request to join came from.
    pub verified: Option<String>,
    /// The addresses and DNS names that an administrator last approved.
    pub approved: Vec<String>,
    /// Of the Node that they were approved for.
    pub uid: String,
}

impl Record {
    pub fn joined_from(address: IpAddr) -> Self {
        Self {
            verified: Some(address.to_canonical().to_string()),
            ..Self::default()
        }
    }

    pub fn key(node: &str) -> Key {
        Key::new(RESOURCE, "", node)
    }

    pub fn read(view: &View, node: &str) -> Self {
        let mut record: Self = view
            .get(&Self::key(node))
            .and_then(|it| stored::spec(it))
            .unwrap_or_default();
        let uid = view
            .get(&Key::new("nodes", "", node))
            .map_or_default(|it| it.uid().to_string());
        if record.uid != uid {
            (record.approved, record.uid) = (Vec::new(), uid);
        }
        record
    }

    pub fn hosts(&self) -> impl Iterator<Item = &String> {
        self.verified.iter().chain(&self.approved)
    }

    pub fn put(&self, node: &str) -> Change {
        stored::put(Self::key(node), "NodeAddresses", self)
    }
}
