//! Servers that lag or have no leader, and a new leader's reconciliation of the default roles.

use super::*;
use crate::harness::{MAPS, Setup, cluster_on, lead};
use seams::MemoryHub;
use std::time::Duration;
use tokio::time::sleep;

#[tokio::test(start_paused = true)]
async fn a_lagging_server_neither_refuses_a_new_right_nor_keeps_a_revoked_one() {
    let hub = MemoryHub::default();
    let servers = cluster_on(&hub, vec![Setup::default(); 3]).await;
    let leads = |server: &Server| server.replica().node().status().leads();
    let first = servers.iter().position(leads).unwrap_or_default();
    lead(&servers, first).await;
    let (leader, follower) = (&servers[first], &servers[(first + 1) % 3]);
    let (name, cached) = (
        follower.replica().name(),
        format!("{MAPS}?resourceVersion=0"),
    );
    get(follower, "ann", &cached, 403).await;

    hub.cut(name, true);
    grant(leader, "ann", &[rule(&["list"], &["configmaps"])]).await;
    let heal = async {
        sleep(Duration::from_millis(100)).await;
        hub.cut(name, false);
    };
    tokio::join!(get(follower, "ann", &cached, 200), heal);

    hub.cut(name, true);
    let revoked = leader
        .json("DELETE", &format!("{BINDINGS}/ann"), json!({}))
        .await;
    assert_eq!(revoked.0, 200);
    get(leader, "ann", &cached, 403).await;
    sleep(Duration::from_secs(2)).await;
    let others = async {
        for path in ["/livez", "/version", "/api/v1", "/reckon/v1/servers"] {
            get(follower, "ann", path, 200).await;
        }
        assert_eq!(follower.get(&cached).await.0, 200);
    };
    tokio::join!(get(follower, "ann", &cached, 503), others);
    hub.cut(name, false);
    get(follower, "ann", &cached, 403).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn full_a_server_repairs_the_default_roles_when_it_first_leads() {
    let servers = cluster_on(&MemoryHub::default(), vec![Setup::default(); 3]).await;
    let leads = |server: &Server| server.replica().node().status().leads();
    let next = (servers.iter().position(leads).unwrap_or_default() + 1) % 3;
    let (server, bindings) = (&servers[next], format!("{RBAC}/clusterrolebindings"));
    let [discovery, kept] =
        ["discovery", "monitoring"].map(|name| format!("{bindings}/system:{name}"));
    let annotations = json!({"rbac.authorization.kubernetes.io/autoupdate": "false"});
    let emptied = json!({"metadata": {"annotations": annotations}, "subjects": null});
    assert_eq!(server.json("PATCH", &kept, emptied).await.0, 200);
    assert_eq!(server.json("DELETE", &discovery, json!({})).await.0, 200);
    let role = json!({"kind": "ClusterRole", "name": "view"});
    create(
        server,
        &bindings,
        json!({"metadata": {"name": "system:discovery"}, "roleRef": role}),
    )
    .await;
    get(server, "ann", "/api", 403).await;

    lead(&servers, next).await;
    for _ in 0..300 {
        if send(server, "ann", "GET /api", &Value::Null).await.0 == 200 {
            break;
        }
        sleep(Duration::from_millis(100)).await;
    }
    get(server, "ann", "/api", 200).await;
    assert_eq!(server.get(&kept).await.1["subjects"], Value::Null);
}
