//! The line of `reckon status` on the nodes that are not ready. They are listed with the caller's rights.

use std::time::Duration;

use serde::Serialize;
use serde_json::Value;
use types::conditions;
use types::json::{items, text};

use super::quorum::{Majority, Quorum};
use crate::output::escape;
use crate::rest::members::Member;

/// The server's own copy, so that a majority that was lost a moment ago does not delay the status.
const NODES: &str = "/api/v1/nodes?resourceVersion=0";
const TIMEOUT: Duration = Duration::from_secs(5);
/// In the text. The JSON has all.
const MAX_NAMES: usize = 10;

#[derive(Serialize)]
#[serde(untagged, rename_all_fields = "camelCase")]
pub(super) enum Nodes {
    Listed {
        total: usize,
        not_ready: Vec<String>,
    },
    Failed {
        error: String,
    },
}

impl Nodes {
    /// `None` without a majority, because nothing then updates the nodes' conditions, and for a mirror, which has no nodes of its own.
    pub async fn read(members: &[Member]) -> Option<Self> {
        let quorum = Quorum::of(members.iter().filter_map(|it| it.status.as_deref().ok()))?;
        if quorum.majority != Majority::Confirmed || quorum.source.mirror.is_some() {
            return None;
        }

        let is_source = |it: &&Member| it.status.is_ok() && it.server.name == quorum.source.name;
        let server = &members.iter().find(is_source)?.server;
        Some(match server.within(TIMEOUT, server.get(NODES)).await {
            Ok(list) => Self::of(items(&list["items"])),
            Err(error) => Self::Failed {
                error: error.to_string(),
            },
        })
    }

    fn of(nodes: &[Value]) -> Self {
        let not_ready = nodes.iter().filter(|node| {
            conditions::find(&node["status"], "Ready").is_none_or(|it| it["status"] != "True")
        });
        let names = not_ready.map(|node| text(&node["metadata"]["name"]).to_owned());
        Self::Listed {
            total: nodes.len(),
            not_ready: names.collect(),
        }
    }

    /// `None` if all are ready.
    pub fn note(&self) -> Option<String> {
        match self {
            Self::Listed { not_ready, .. } if not_ready.is_empty() => None,
            Self::Listed { total, not_ready } => {
                let count = not_ready.len();
                let names = escape(&not_ready[..count.min(MAX_NAMES)].join(", "));
                let more = if count > MAX_NAMES { ", …" } else { "" };
                Some(format!(
                    "Nodes that are not ready ({count} of {total}): {names}{more}. See 'reckon why node/NAME'."
                ))
            }
            Self::Failed { error } => Some(format!(
                "Whether the nodes are ready is unknown: {}",
                escape(error)
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn node(name: &str, ready: &str) -> Value {
        json!({"metadata": {"name": name}, "status": {"conditions": [{"type": "Ready", "status": ready}]}})
    }

    #[test]
    fn nodes_that_are_not_ready_are_named() {
        let new = json!({"metadata": {"name": "d"}});
        let nodes = [
            node("a", "True"),
            node("b", "False"),
            node("c", "Unknown"),
            new,
        ];
        assert_eq!(Nodes::of(&nodes[..1]).note(), None);

        let found = Nodes::of(&nodes);
        assert_eq!(
            json!(found),
            json!({"total": 4, "notReady": ["b", "c", "d"]})
        );
        assert_eq!(
            found.note().unwrap(),
            "Nodes that are not ready (3 of 4): b, c, d. See 'reckon why node/NAME'."
        );

        let many = Vec::from_iter((0..12).map(|it| node(&format!("n{it}"), "False")));
        let note = Nodes::of(&many).note().unwrap();
        assert!(
            note.contains("(12 of 12)") && note.contains("n9, …"),
            "{note}"
        );
    }

    #[test]
    fn a_failed_list_is_not_taken_for_health() {
        let error = "forbidden".to_owned();
        assert_eq!(
            Nodes::Failed { error }.note().unwrap(),
            "Whether the nodes are ready is unknown: forbidden"
        );
    }
}
