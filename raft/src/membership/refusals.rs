//! Permanent refusals of a server by its peers: their messages, and the one place that decodes them.
//!
//! On the wire they all have the code `Forbidden`, and released servers tell them apart by the two phrases here, which must not change.
//! A new code is no alternative, because a released server would read it as a transient failure and keep running.

use std::fmt::Display;

use seams::{NetworkError, RefusalCode};

use crate::types::NodeId;

/// Wire format: the start of a refusal by a server of another cluster.
pub(super) const ANOTHER_CLUSTER: &str = "this is cluster ";

/// Wire format: a part of every refusal of a removed server.
const REMOVED: &str = "was removed from the cluster";

/// Wire format: a part of every refusal of a server that has lost its disk.
const ANOTHER_DISK: &str = "came back with another disk";

/// Why a peer refuses this server permanently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RejectionKind {
    /// This server was removed from the cluster.
    Removed,
    /// The peer has another cluster id.
    ClusterIdMismatch,
    /// Any other cause, such as a lost disk or a revoked certificate.
    Other,
}

impl RejectionKind {
    /// Decodes the message of a `Forbidden` refusal.
    pub fn from_wire(message: &str) -> Self {
        if message.starts_with(ANOTHER_CLUSTER) {
            Self::ClusterIdMismatch
        } else if message.contains(REMOVED) {
            Self::Removed
        } else {
            Self::Other
        }
    }
}

/// A permanent refusal of this server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Rejection {
    pub(crate) kind: RejectionKind,
    /// For the operator only.
    pub(crate) reason: String,
}

impl Rejection {
    pub(crate) fn is_for_lost_disk(&self) -> bool {
        self.reason.contains(ANOTHER_DISK)
    }

    /// `None` if the failure of the call is not permanent.
    pub(crate) fn from_error(error: &NetworkError) -> Option<Self> {
        match error {
            NetworkError::Refused {
                peer,
                code: RefusalCode::Forbidden,
                message,
            } => Some(Self {
                kind: RejectionKind::from_wire(message),
                reason: format!("{peer} refused this server: {message}"),
            }),
            _ => None,
        }
    }
}

pub(crate) fn removed(id: NodeId) -> String {
    format!(
        "server {id} {REMOVED}; to rejoin, start it with an empty directory, --join and a token from 'reckon token create server'"
    )
}

pub(super) fn disk_mismatch_message(id: NodeId) -> String {
    format!(
        "server {id} {ANOTHER_DISK} and has lost its votes and log: {}; if a majority has lost its disks, first run \
         'reckon server --recover-from-disk' on a server that still has its disk",
        how_to_rebuild(id)
    )
}

/// Instructions for rebuilding a server from its peers. `server` is its name or id.
pub fn how_to_rebuild(server: impl Display) -> String {
    format!(
        "remove it with 'reckon member remove {server}', and start it with an empty directory, --join and a token from \
         'reckon token create server'"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_keep_the_phrases_that_released_servers_match() {
        assert!(removed(2).contains("was removed from the cluster"));
        assert_eq!(ANOTHER_CLUSTER, "this is cluster ");
    }

    #[test]
    fn refusals_of_released_servers_are_decoded() {
        use RefusalCode::{Forbidden, Unavailable};
        use RejectionKind::{ClusterIdMismatch, Other, Removed};

        let removal =
            "server 2 was removed from the cluster; to rejoin, start it with an empty directory";
        let revoked = "server-2 was removed from the cluster, and its certificate was revoked";
        let lost_disk = disk_mismatch_message(2);
        for (code, message, kind) in [
            (Forbidden, removal, Some(Removed)),
            (Forbidden, revoked, Some(Removed)),
            (
                Forbidden,
                "this is cluster a, not b",
                Some(ClusterIdMismatch),
            ),
            (Forbidden, lost_disk.as_str(), Some(Other)),
            (Unavailable, lost_disk.as_str(), None),
            (Unavailable, removal, None),
        ] {
            let error = NetworkError::Refused {
                peer: "server-1".to_owned(),
                code,
                message: message.to_owned(),
            };
            let reason = format!("server-1 refused this server: {message}");
            let expected = kind.map(|kind| Rejection { kind, reason });
            assert_eq!(Rejection::from_error(&error), expected, "{error}");
        }
    }
}
