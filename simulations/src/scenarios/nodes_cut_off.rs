//! All nodes lose their connection one after another and then return: no pod is evicted. The pods of a single lost node are evicted.

use super::{Harness, cluster, done, run_scenario};
use crate::agents;
use crate::objects::deployment;
use http::Method;
use serde_json::json;
use std::time::Duration;
use tokio::time::sleep;
use uuid::Uuid;

const NODES: u32 = 3;

/// The pods that are bound and not being deleted.
fn pods(harness: &Harness) -> Vec<Uuid> {
    let view = harness.replica(0).view();
    let pods = view.list("pods", None).filter(|pod| !pod.is_terminating());
    pods.filter(|pod| pod.to_value()["spec"]["nodeName"].is_string())
        .map(|pod| pod.uid())
        .collect()
}

fn lost(harness: &Harness) -> usize {
    let view = harness.replica(0).view();
    view.sessions()
        .filter(|(_, session)| session.lost.is_some())
        .count()
}

/// Only these nodes are cut off from now on.
fn cut_off(harness: &Harness, nodes: impl Iterator<Item = u32>) {
    let nodes: Vec<String> = nodes.map(agents::name).collect();
    harness.cluster.net.heal();
    harness.cluster.net.cut(&nodes, &harness.cluster.names());
}

#[test]
fn losing_all_nodes_evicts_nothing() {
    run_scenario(async {
        let mut harness = Harness::from_cluster(cluster(3), NODES).await;
        sleep(Duration::from_secs(5)).await;
        let mut web = deployment("web");
        web["spec"]["replicas"] = json!(2 * NODES);
        let path = "/apis/apps/v1/namespaces/default/deployments";
        done(harness.call(0, Method::POST, path, Some(&web)).await);
        sleep(Duration::from_secs(5)).await;
        let before = pods(&harness);
        assert_eq!(before.len(), 2 * NODES as usize);

        for last in 1..=NODES {
            cut_off(&harness, 1..=last);
            sleep(Duration::from_secs(4)).await;
        }
        sleep(Duration::from_secs(300)).await;
        harness.fail_over("during-the-outage").await;
        sleep(Duration::from_secs(300)).await;
        assert_eq!(
            (lost(&harness), pods(&harness)),
            (NODES as usize, before.clone())
        );

        for back in 1..=NODES {
            cut_off(&harness, back + 1..=NODES);
            let returned = async || (lost(&harness) == (NODES - back) as usize).then_some(());
            harness.until("the node to return", 60, returned).await;
            sleep(Duration::from_secs(12)).await;
        }
        sleep(Duration::from_secs(60)).await;
        assert_eq!(pods(&harness), before);

        cut_off(&harness, 1..=1);
        let replaced = async || {
            let now = pods(&harness);
            (now.len() == before.len() && now != before).then_some(())
        };
        harness
            .until("the pods of one lost node to be replaced", 60, replaced)
            .await;
    });
}

/// An isolated leader never learns that it has a successor.
#[test]
fn nodes_leave_an_isolated_leader() {
    run_scenario(async {
        let harness = Harness::from_cluster(cluster(3), NODES).await;
        let (leader, followers) = (harness.leader().unwrap(), harness.followers());
        let nodes = Vec::from_iter((1..=NODES).map(agents::name));
        let others = Vec::from_iter(followers.iter().map(|it| harness.name(*it)));
        let open_on_leader = || {
            let view = harness.replica(followers[0]).view();
            let open = view.sessions().filter(|(_, it)| it.lost.is_none());
            let on_leader = Vec::from_iter(open.map(|(_, it)| *it.server == *harness.name(leader)));
            (on_leader.len() == nodes.len()).then(|| on_leader.iter().filter(|it| **it).count())
        };
        harness.cluster.net.cut(&nodes, &others);
        let moved = async || (open_on_leader() == Some(nodes.len())).then_some(());
        harness
            .until("the nodes to use the leader", 60, moved)
            .await;
        harness.cluster.net.heal();
        harness.cut_off(leader);
        let left = async || (open_on_leader() == Some(0)).then_some(());
        harness.until("the nodes to leave it", 30, left).await;
    });
}
