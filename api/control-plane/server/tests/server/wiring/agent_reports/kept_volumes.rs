//! An agent that is short of disk space gets the order to delete a kept volume, and no other volume.

use super::*;
use agent_protocol::proto::{VolumeAction, VolumeOrder, VolumeReport};
use types::local_volume::{self, DISK_PRESSURE_ANNOTATION};

const VOLUMES: &str = "/api/v1/persistentvolumes";

async fn next_order(agent: &mut Agent, is_wanted: impl Fn(&VolumeOrder) -> bool) -> VolumeOrder {
    let pick = |message| match message {
        Down::VolumeOrder(order) if is_wanted(&order) => Some(order),
        _ => None,
    };
    agent.receive(pick).await
}

/// Creates a volume whose claim is gone.
async fn release(server: &Server, agent: &mut Agent, node: &str, digit: u8) -> VolumeOrder {
    let id = format!("00000000-0000-0000-0000-00000000000{digit}");
    let spec = json!({
        "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Mi"}, "csi": local_volume::source(&id, node),
        "persistentVolumeReclaimPolicy": "Delete", "claimRef": {"namespace": "default", "name": "gone", "uid": id},
    });
    let volume = json!({"metadata": {"name": format!("pvc-{id}")}, "spec": spec});
    assert_eq!(server.json("POST", VOLUMES, volume).await.0, 201);
    next_order(agent, |order| order.kept_since_ms.is_some()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn disk_pressure_deletes_only_the_nodes_own_kept_volumes() {
    let server = server().await;
    let mut agent = Agent::open(&server, "a", false, json!({})).await.unwrap();
    let mut other = Agent::open(&server, "b", false, json!({})).await.unwrap();
    let foreign = release(&server, &mut other, "b", 1).await;
    let oldest = release(&server, &mut agent, "a", 9).await;
    // The time of a release is in seconds.
    sleep(Duration::from_millis(1100)).await;
    let mut released_again = release(&server, &mut agent, "a", 2).await;
    released_again.kept_since_ms = oldest.kept_since_ms;
    let named = release(&server, &mut agent, "a", 3).await;

    let deletes = |order: &VolumeOrder| order.action() == VolumeAction::Delete;
    for order in [&foreign, &released_again, &named] {
        agent.send(Up::VolumeReport(VolumeReport {
            order: Some(order.clone()),
            needs_space: true,
            ..VolumeReport::default()
        }));
    }
    assert_eq!(next_order(&mut agent, deletes).await.id, named.id);

    for order in [foreign, oldest, released_again] {
        let (_, volume) = server.get(&format!("{VOLUMES}/pvc-{}", order.id)).await;
        assert!(local_volume::LocalVolume::read(&volume).unwrap().is_kept);
        assert!(volume["metadata"]["annotations"][DISK_PRESSURE_ANNOTATION].is_null());
    }
}
