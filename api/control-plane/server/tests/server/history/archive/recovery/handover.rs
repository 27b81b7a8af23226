//! For which nodes a recovered cluster waits.

use ::recovery::new_cluster::handover::NodeHandover;
use eventstore::VERSION_HANDOVER;

use super::*;

fn add_node(history: &History, name: &str, ready: &str) {
    let conditions = json!([{"type": "Ready", "status": ready}]);
    history.put(
        &format!("nodes {name}"),
        json!({"status": {"conditions": conditions}}),
    );
}

fn lose_session(history: &History, node: &str) {
    history.apply(Command::OpenSession {
        node: node.into(),
        server: "s1".into(),
    });
    history.apply(Command::LoseSession {
        node: node.into(),
        epoch: history.view().revision,
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_node_is_awaited_only_if_it_had_a_removed_stateful_pod() {
    // A backup from before the level of these records gets them too.
    let old = History::new(VERSION_HANDOVER - 1);
    for name in ["ready", "deleted", "lost", "lost-with-database"] {
        add_node(&old, name, "True");
    }
    add_node(&old, "sick", "False");
    add_node(&old, "silent-kubelet", "Unknown");
    let moment = old.view().revision;

    let claim = json!([{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]);
    old.put(
        "pods a/db",
        json!({"spec": {"nodeName": "lost-with-database", "volumes": claim}}),
    );
    old.put("pods a/web", json!({"spec": {"nodeName": "lost"}}));
    old.remove("nodes deleted");
    lose_session(&old, "lost");
    lose_session(&old, "lost-with-database");

    let (new, restored) = old.recover(moment, true).await;

    let expected = ["lost-with-database", "ready", "sick"];
    assert_eq!(restored.notes.awaited_nodes, expected);
    let records = Vec::from_iter(NodeHandover::all(&new.view()).map(|(node, _)| node));
    assert_eq!(records, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_recovery_stops_waiting_for_a_node_that_was_lost_since_the_first() {
    let old = History::new(VERSION_HANDOVER);
    add_node(&old, "gone", "True");
    let (first, restored) = old.recover(old.view().revision, true).await;
    assert_eq!(restored.notes.awaited_nodes, ["gone"]);

    add_node(&first, "gone", "Unknown");
    let (second, restored) = first.recover(first.view().revision, true).await;

    assert!(restored.notes.awaited_nodes.is_empty());
    assert_eq!(NodeHandover::read(&second.view(), "gone"), None);
}
