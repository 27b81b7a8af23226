//! All nodes lose their connection one after another and then return: no pod is evicted. The pods of a single lost node are evicted.

use super::{Stage, cluster, done, play};
use crate::agents;
use crate::objects::deployment;
use http::Method;
use serde_json::json;
use std::time::Duration;
use tokio::time::sleep;
use uuid::Uuid;

const NODES: u32 = 3;

/// The pods that are bound and not being deleted.
fn pods(stage: &Stage) -> Vec<Uuid> {
    let view = stage.replica(0).view();
    let pods = view.list("pods", None).filter(|pod| !pod.is_terminating());
    pods.filter(|pod| pod.to_value()["spec"]["nodeName"].is_string())
        .map(|pod| pod.uid())
        .collect()
}

fn lost(stage: &Stage) -> usize {
    let view = stage.replica(0).view();
    view.sessions()
        .filter(|(_, session)| session.lost.is_some())
        .count()
}

/// Only these nodes are cut off from now on.
fn cut_off(stage: &Stage, nodes: impl Iterator<Item = u32>) {
    let nodes: Vec<String> = nodes.map(agents::name).collect();
    stage.cluster.net.heal();
    stage.cluster.net.cut(&nodes, &stage.cluster.names());
}

#[test]
fn losing_all_nodes_evicts_nothing() {
    play(async {
        let mut stage = Stage::of(cluster(3), NODES).await;
        sleep(Duration::from_secs(5)).await;
        let mut web = deployment("web");
        web["spec"]["replicas"] = json!(2 * NODES);
        let path = "/apis/apps/v1/namespaces/default/deployments";
        done(stage.ask(0, Method::POST, path, Some(&web)).await);
        sleep(Duration::from_secs(5)).await;
        let before = pods(&stage);
        assert_eq!(before.len(), 2 * NODES as usize);

        for last in 1..=NODES {
            cut_off(&stage, 1..=last);
            sleep(Duration::from_secs(4)).await;
        }
        sleep(Duration::from_secs(300)).await;
        stage.fail_over("during-the-outage").await;
        sleep(Duration::from_secs(300)).await;
        assert_eq!(
            (lost(&stage), pods(&stage)),
            (NODES as usize, before.clone())
        );

        for back in 1..=NODES {
            cut_off(&stage, back + 1..=NODES);
            let returned = async || (lost(&stage) == (NODES - back) as usize).then_some(());
            stage.until("the node to return", 60, returned).await;
            sleep(Duration::from_secs(12)).await;
        }
        sleep(Duration::from_secs(60)).await;
        assert_eq!(pods(&stage), before);

        cut_off(&stage, 1..=1);
        let replaced = async || {
            let now = pods(&stage);
            (now.len() == before.len() && now != before).then_some(())
        };
        stage
            .until("the pods of one lost node to be replaced", 60, replaced)
            .await;
    });
}
