//! A restore reverts the changes of people and deployment tools, leaves locks, and asks about programs.

use super::*;
use crate::harness::MAPS;

const OPERATOR: &str = "system:serviceaccount:default:operator manager/v1";
const DATABASE: &str = "system:serviceaccount:default:database Patroni/4.0";
const ELECTOR: &str = "elector elect/1";
const FLUX: &str =
    "system:serviceaccount:flux-system:kustomize-controller kustomize-controller/v0.0.0";
const PIPELINE: &str = "system:serviceaccount:default:pipeline kubectl/v1.36.0";

async fn set(server: &Server, who: &str, name: &str, text: &str) {
    write_as(
        server,
        who,
        &format!("PATCH {MAPS}/{name}"),
        json!({"data": {"text": text}}),
    )
    .await;
}

fn lock(leader: &str) -> Value {
    json!({"metadata": {"name": "lock", "annotations": {"leader": leader, "ttl": "30"}}})
}

#[tokio::test(start_paused = true)]
async fn only_locks_and_the_changes_of_their_holders_are_left() {
    let server = server().await;
    for (who, name) in [(OPERATOR, "operator"), (FLUX, "flux")] {
        let lease = json!({"metadata": {"name": name}, "spec": {"holderIdentity": name}});
        write_as(
            &server,
            who,
            "POST /apis/coordination.k8s.io/v1/namespaces/kube-system/leases",
            lease,
        )
        .await;
    }
    write_as(&server, DATABASE, &format!("POST {MAPS}"), lock("pg-0")).await;
    // An object, its later writers, and whether it is left.
    let rows: [(&str, &[&str], bool); 9] = [
        ("by-database", &[DATABASE], true),
        ("by-elector", &[ELECTOR], false),
        ("by-flux", &[FLUX], false),
        ("by-operator", &[OPERATOR], true),
        ("by-person", &["ann"], false),
        ("by-person-too", &["ann", DATABASE], true),
        ("by-pipeline", &[PIPELINE], false),
        ("reapplied", &[], false),
        ("renewed", &[], false),
    ];
    for (name, ..) in rows {
        put(&server, MAPS, map(name, "old")).await;
    }
    let request = moment(&server).await;
    // A person's switchover does not make that person a holder.
    write_as(&server, "ann", &format!("PATCH {MAPS}/lock"), lock("pg-1")).await;
    write_as(
        &server,
        DATABASE,
        &format!("POST {MAPS}"),
        map("sync", "new"),
    )
    .await;
    for (name, writers, _) in rows {
        for who in writers {
            set(&server, who, name, who).await;
        }
    }
    for renewal in 0..12 {
        set(&server, ELECTOR, "renewed", &renewal.to_string()).await;
        set(&server, FLUX, "reapplied", &renewal.to_string()).await;
        tokio::time::sleep(Duration::from_millis(500)).await;
    }

    let done = restore(&server, request.clone()).await;
    let listed = [notes(&done["liveState"]), notes(&done["left"])].concat();
    assert_eq!(
        (
            &done["exitCode"],
            done["questions"].as_array().unwrap().len()
        ),
        (&json!(1), 2)
    );
    for (name, _, is_left) in rows.into_iter().chain([("sync", &[][..], true)]) {
        let is_listed = listed
            .iter()
            .any(|note| note.starts_with(&format!("configmaps/default/{name}:")));
        let text = field(&server, &format!("{MAPS}/{name}"), "/data/text").await;
        assert_eq!(
            (text.as_str().unwrap() != "old", is_listed),
            (is_left, is_left),
            "{name}: {done}"
        );
    }
    assert!(
        listed.contains(&"configmaps/default/lock: it is a lock".to_owned()),
        "{done}"
    );
    let shared = done["items"]
        .as_array()
        .unwrap()
        .iter()
        .find(|item| item["key"]["name"] == "by-person");
    assert_eq!(shared.unwrap()["discards"], json!(["ann"]));
    let named = restore(
        &server,
        with(
            &request,
            "include",
            json!([{"resource": "configmaps", "name": "lock"}]),
        ),
    )
    .await;
    assert!(
        named["exitCode"] == 1 && named["questions"][0]["object"]["name"] == "lock",
        "{named}"
    );
    let forced = restore(&server, with(&request, "includeLiveState", json!(true))).await;
    assert_eq!(
        (items(&forced).len(), &forced["liveState"]),
        (listed.len(), &Value::Null)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_lock_does_not_return_to_an_earlier_holder() {
    let server = server().await;
    let path = format!("{MAPS}/lock");
    write_as(&server, DATABASE, &format!("POST {MAPS}"), lock("pg-0")).await;
    for (deleter, leader, expected) in [
        ("ann", "pg-1", json!("pg-1")),
        (DATABASE, "pg-2", Value::Null),
    ] {
        let request = moment(&server).await;
        write_as(&server, DATABASE, &format!("PATCH {path}"), lock(leader)).await;
        write_as(&server, deleter, &format!("DELETE {path}"), json!({})).await;
        let done = restore(&server, request).await;
        assert_eq!(
            field(&server, &path, "/metadata/annotations/leader").await,
            expected
        );
        assert_eq!(notes(&done["liveState"]).len(), 1, "{done}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_count_stays_while_its_autoscaler_does() {
    let server = server().await;
    let web = format!("{DEPLOYMENTS}/web");
    put(&server, DEPLOYMENTS, deployment("web", 1)).await;
    let whole = moment(&server).await;
    let spec = json!({"minReplicas": 3, "maxReplicas": 5, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}});
    put(
        &server,
        "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers",
        json!({"metadata": {"name": "web"}, "spec": spec}),
    )
    .await;
    let autoscaler = "system:kube-controller-manager kube-controller-manager";
    write_as(
        &server,
        autoscaler,
        &format!("PATCH {web}"),
        json!({"spec": {"replicas": 3}}),
    )
    .await;
    delete(&server, &web).await;
    let alone = with(&whole, "include", json!([{"resource": "apps/deployments"}]));
    for (request, count) in [(alone, 3), (whole, 1)] {
        let done = restore(&server, request).await;
        let written = format!("/at/{}{web}", done["revisions"][0]);
        assert_eq!(
            field(&server, &written, "/spec/replicas").await,
            count,
            "{done}"
        );
        assert_eq!(done["liveState"].is_array(), count == 3, "{done}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_loses_only_what_people_changed() {
    let server = server().await;
    let node = "/api/v1/nodes/n";
    write_as(&server, OPERATOR, &format!("POST {MAPS}"), lock("a")).await;
    put(
        &server,
        "/api/v1/nodes",
        json!({"metadata": {"name": "n", "labels": {"pool": "a"}}}),
    )
    .await;
    let at = newest(&server).await.to_string();
    write_as(
        &server,
        "ann",
        &format!("PATCH {node}"),
        json!({"metadata": {"labels": {"pool": "b"}}}),
    )
    .await;
    write_as(
        &server,
        OPERATOR,
        &format!("PATCH {node}"),
        json!({"metadata": {"labels": {"gpu": "1"}}}),
    )
    .await;
    put(
        &server,
        "/api/v1/nodes",
        json!({"metadata": {"name": "newer"}}),
    )
    .await;

    let done = restore(
        &server,
        json!({"at": at, "include": [{"resource": "nodes"}]}),
    )
    .await;
    assert_eq!(items(&done), ["updated nodes/n"], "{done}");
    assert_eq!(
        field(&server, node, "/metadata/labels").await,
        json!({"pool": "a", "gpu": "1"})
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_that_its_operator_has_deleted_stays_deleted() {
    let server = server().await;
    furnished(&server, "default").await;
    let owner = write_as(&server, OPERATOR, &format!("POST {MAPS}"), lock("a")).await;
    let rows = [("by-operator", OPERATOR), ("by-person", "ann")];
    for (name, _) in rows {
        put(&server, PODS, owned_by(&owner, true, pod(name, "i", "a"))).await;
    }
    let request = moment(&server).await;
    for (name, who) in rows {
        write_as(&server, who, &format!("DELETE {PODS}/{name}"), json!({})).await;
    }
    let done = restore(&server, request).await;
    assert_eq!(items(&done), ["created pods/by-person"], "{done}");
    assert_eq!(done["liveState"][0]["key"], "pods/default/by-operator");
}

#[tokio::test(start_paused = true)]
async fn a_lock_in_endpoints_or_in_a_config_map_stays_with_its_holder() {
    let server = server().await;
    let lists = ["/api/v1/namespaces/default/endpoints", MAPS];
    for list in lists {
        put(&server, list, lock("pg-0")).await;
    }
    put(&server, MAPS, map("app", "1")).await;
    let request = moment(&server).await;

    for list in lists {
        patch(&server, &format!("{list}/lock"), lock("pg-1")).await;
    }
    delete(&server, &format!("{MAPS}/app")).await;

    let done = restore(&server, request).await;
    assert_eq!(items(&done), ["created configmaps/app"], "{done}");
    for list in lists {
        let leader = field(
            &server,
            &format!("{list}/lock"),
            "/metadata/annotations/leader",
        )
        .await;
        assert_eq!(leader, "pg-1", "{list}");
    }
}
