//! The messages with which a server is refused for good, and the advice that they give.
//!
//! Only a refusal's code and text travel, and every release recognises these refusals by the two constants here. They must not change.

use std::fmt::Display;

use crate::types::NodeId;

/// How a refusal begins that is for the cluster's name: of a refusal only its class and its words arrive.
pub(super) const ANOTHER_CLUSTER: &str = "this is cluster ";

pub(crate) fn is_of_another_cluster(refusal: &str) -> bool {
    refusal.starts_with(ANOTHER_CLUSTER)
}

/// What a refusal says to a server that is no member any more.
const REMOVED: &str = "was removed from the cluster";

/// Whether a server that can't go on for this reason was removed: to start it again is no use.
pub fn is_removal(reason: &str) -> bool {
    reason.contains(REMOVED)
}

pub(crate) fn removed(id: NodeId) -> String {
    format!(
        "server {id} {REMOVED}; to rejoin, add it under a new id with 'reckon member add NAME HOST:PORT' and start it with an \
         empty directory"
    )
}

pub(super) fn disk_mismatch_message(id: NodeId) -> String {
    format!(
        "server {id} came back with another disk and has lost its votes and log: {}; if a majority has lost its disks, first run \
         'reckon server --recover-from-disk' on a server that still has its disk",
        how_to_rebuild(id)
    )
}

/// Instructions for rebuilding a server from its peers. `server` is its name or id.
pub fn how_to_rebuild(server: impl Display) -> String {
    format!(
        "remove it with 'reckon member remove {server}', add it under a new id with 'reckon member add NAME HOST:PORT', and start \
         it with an empty directory as that command describes"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_keep_the_phrases_that_the_released_build_matches() {
        assert!(removed(2).contains("was removed from the cluster"));
        assert!(is_removal("server 2 was removed from the cluster"));
        assert!(is_of_another_cluster("this is cluster a, not b"));
        assert_eq!(ANOTHER_CLUSTER, "this is cluster ");
        assert!(!is_removal(&disk_mismatch_message(2)));
    }
}
