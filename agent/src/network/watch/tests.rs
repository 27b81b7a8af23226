//! The node's copy and its saved view, over calls that resume or start afresh.

use super::*;
use crate::proto::ClusterUpdate;
use crate::session::dial::{ClusterUpdates, Connection};
use futures::StreamExt;

struct Server {
    expected_tags: Vec<u64>,
    update: ClusterUpdate,
}

#[async_trait::async_trait]
impl Dialer for Server {
    async fn dial(&self, _: &str) -> Result<Connection, DialError> {
        Err(DialError::Refused("no sessions".into()))
    }

    async fn watch_cluster(
        &self,
        request: WatchClusterRequest,
    ) -> Result<ClusterUpdates, DialError> {
        assert_eq!(request.held, self.expected_tags);
        Ok(futures::stream::iter([Ok(self.update.clone())]).boxed())
    }
}

fn node(&(name, tag): &(&str, u64)) -> Object {
    let json = serde_json::json!({"metadata": {"name": name}, "spec": {}, "status": {}});
    Object {
        resource: "nodes".into(),
        name: name.into(),
        json: Some(json.to_string().into_bytes()),
        tag,
        ..Object::default()
    }
}

#[tokio::test]
async fn a_call_resumes_only_with_tags_of_the_same_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let mut journal = Journal::new(folder.path().join("view"));
    let mut version = Version::default();
    // The cluster, the offered tags, the sent nodes, the outdated tags if the call resumes, and the result.
    for (cluster_id, offered, sent, outdated, expected) in [
        (
            "one",
            vec![],
            &[("a", 1), ("b", 2), ("c", 3)][..],
            None,
            "abc",
        ),
        (
            "one",
            vec![1, 2, 3],
            &[("b", 4), ("d", 5)],
            Some(vec![2, 3]),
            "abd",
        ),
        ("one", vec![1, 4, 5], &[("a", 0)], None, "a"),
        ("one", vec![], &[("b", 4)], None, "b"),
        ("recovered", vec![], &[("c", 3)], None, "c"),
    ] {
        let update = ClusterUpdate {
            objects: sent.iter().map(node).collect(),
            synced: true,
            is_resumed: outdated.is_some(),
            outdated: outdated.unwrap_or_default(),
            ..ClusterUpdate::default()
        };
        let mut watcher = Watcher {
            node_name: "a".into(),
            dialer: Arc::new(Server {
                expected_tags: offered,
                update,
            }),
            cluster: watch::Sender::default(),
            policies: None,
            journal,
        };
        let session = Seen {
            cluster_id: cluster_id.into(),
            ..Seen::default()
        };
        watcher
            .follow(&session, &mut 0, &mut version)
            .await
            .unwrap();
        let published = watcher.cluster.borrow().clone().unwrap();
        assert_eq!(String::from_iter(published.nodes.keys().cloned()), expected);
        journal = watcher.journal;
        let saved = journal.read().unwrap().into_iter();
        assert_eq!(String::from_iter(saved.map(|it| it.name)), expected);
    }
}

#[test]
fn the_saved_network_of_0_6_opens() {
    let released = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../api/tests/data/released/agent/6ac9190b.view/network"
    );

    let mut saved = Version::default();
    saved.apply(&Journal::new(released.into()).read().unwrap());

    let service = &saved.cluster.services[&ObjectName::new("default", "web")];
    assert_eq!(service.ports[0].port, 8080);
    let range = saved.cluster.nodes["agent-1"].pod_cidrs[0];
    assert_eq!(range.to_string(), "10.44.0.0/24");
}
