//! Which writes may ignore an unreachable webhook after a restore that dropped the Nodes.

use super::*;
use admission::dynamic::Operation::{Create, Delete, Update};
use apiserver::registry::former_nodes::is_registration;

#[tokio::test(flavor = "multi_thread")]
async fn only_a_former_node_registers_past_a_failed_webhook() {
    let old = History::new(5);
    for node in ["nodes away", "nodes back"] {
        old.put(node, json!({}));
    }
    let (new, _) = old.recover(old.view().revision, false).await;
    new.put("nodes back", json!({}));
    let agent = |node: &str| Actor::Agent {
        node: node.into(),
        epoch: 1,
    };
    let controller = || Actor::Reconciler {
        name: "node-ipam".into(),
        term: 1,
    };
    let view = new.view();
    for (object, operation, actor, minutes, expected) in [
        ("nodes away", Create, agent("away"), 23 * 60, true),
        ("nodes away", Create, agent("away"), 24 * 60, false),
        ("nodes away", Create, agent("back"), 0, false),
        (
            "nodes away",
            Create,
            user("system:node:away", "system:nodes"),
            0,
            true,
        ),
        (
            "nodes away",
            Create,
            user("system:node:away", "others"),
            0,
            false,
        ),
        (
            "nodes away",
            Create,
            user("admin", "system:masters"),
            0,
            false,
        ),
        ("nodes new", Create, agent("new"), 0, false),
        ("pods a/away", Create, agent("away"), 0, false),
        ("nodes back", Update, agent("back"), 9, true),
        ("nodes back", Update, controller(), 9, true),
        ("nodes back", Update, agent("back"), 10, false),
        ("nodes back", Delete, controller(), 0, false),
    ] {
        let now = view.time().plus_ms(minutes * 60_000);
        let found = is_registration(&view, &key(object), operation, &actor, now);
        assert_eq!(
            found, expected,
            "{object} {actor:?} after {minutes} minutes"
        );
    }
}
