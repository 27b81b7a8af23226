//! Objects with owners: only those that a built-in controller manages are left to it.

use super::*;
use crate::harness::MAPS;

#[tokio::test(flavor = "multi_thread")]
async fn controlled_objects_are_restored_if_no_built_in_controller_manages_them() {
    let server = server().await;
    furnished(&server, "default").await;
    let owner = put(&server, MAPS, map("owner", "1")).await;
    let unknown = json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w", "uid": "1"}});
    for (name, owner) in [("changed", &owner), ("gone", &owner), ("foreign", &unknown)] {
        put(&server, MAPS, owned_by(owner, true, map(name, "1"))).await;
    }
    let at = newest(&server).await.to_string();
    patch(
        &server,
        &format!("{MAPS}/changed"),
        json!({"data": {"text": "2"}}),
    )
    .await;
    for name in ["gone", "foreign"] {
        delete(&server, &format!("{MAPS}/{name}")).await;
    }
    put(&server, MAPS, owned_by(&owner, true, map("new", "1"))).await;

    let done = restore(&server, json!({"at": at, "namespace": "default"})).await;
    let expected = [
        "created configmaps/foreign",
        "created configmaps/gone",
        "deleted configmaps/new",
        "updated configmaps/changed",
    ];
    assert_eq!(items(&done), expected, "{done}");
    assert_eq!(done["left"], json!([]));
    let (_, foreign) = server.get(&format!("{MAPS}/foreign")).await;
    assert_eq!(foreign["metadata"]["ownerReferences"][0]["kind"], "Widget");
}

#[tokio::test(flavor = "multi_thread")]
async fn dependents_come_back_with_their_owner() {
    let server = server().await;
    furnished(&server, "default").await;
    let web = put(&server, DEPLOYMENTS, deployment("web", 0)).await;
    let secret = json!({"metadata": {"name": "password"}, "stringData": {"p": "only-copy"}});
    let secret = put(&server, SECRETS, owned_by(&web, true, secret)).await;
    put(
        &server,
        MAPS,
        owned_by(&secret, false, map("indirect", "1")),
    )
    .await;
    put(&server, MAPS, map("unrelated", "1")).await;
    let at = newest(&server).await.to_string();
    delete(&server, &format!("{MAPS}/unrelated")).await;

    let mut expected = vec![
        "created apps/deployments/web",
        "created configmaps/indirect",
        "created secrets/password",
    ];
    let named =
        json!({"at": at, "namespace": "default", "resource": "apps/deployments", "name": "web"});
    for asked in [named, json!({"at": at, "namespace": "default"})] {
        delete(&server, &format!("{DEPLOYMENTS}/web")).await;
        gone(&server, &format!("{MAPS}/indirect")).await;
        let done = restore(&server, asked).await;
        assert_eq!(items(&done), expected, "{done}");
        assert_eq!(done["left"], json!([]));
        let (_, web) = server.get(&format!("{DEPLOYMENTS}/web")).await;
        let (_, again) = server.get(&format!("{SECRETS}/password")).await;
        let reference = &again["metadata"]["ownerReferences"][0];
        assert_eq!(
            (&reference["uid"], &reference["controller"], &again["data"]),
            (&web["metadata"]["uid"], &json!(true), &secret["data"])
        );
        expected.insert(2, "created configmaps/unrelated");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pods_of_a_replica_set_are_left_to_its_controller() {
    let server = server().await;
    furnished(&server, "default").await;
    put(&server, DEPLOYMENTS, deployment("web", 2)).await;
    let name = |pod: &Value| pod["metadata"]["name"].as_str().unwrap().to_owned();
    let before = listed(&server, PODS, |pods| pods.len() == 2).await;
    let (changed, deleted) = (name(&before[0]), name(&before[1]));
    let at = newest(&server).await.to_string();
    let label = json!({"metadata": {"labels": {"later": "1"}}});
    patch(&server, &format!("{PODS}/{changed}"), label).await;
    delete(&server, &format!("{PODS}/{deleted}")).await;
    let after = listed(&server, PODS, |pods| pods.len() == 2).await;
    let new = after.iter().map(name).find(|name| *name != changed);

    let done = restore(&server, json!({"at": at, "namespace": "default"})).await;
    assert_eq!((&done["items"], &done["left"]), (&json!([]), &json!([])));
    for name in [changed, deleted, new.unwrap()] {
        let asked = json!({"at": at, "namespace": "default", "resource": "pods", "name": name});
        let done = restore(&server, asked).await;
        let why = "the object is managed by a controller; restore its owner instead";
        assert_eq!(done["items"], json!([]));
        assert_eq!(
            notes(&done["left"]),
            [format!("pods/default/{name}: {why}")]
        );
    }
}

/// The garbage collector would otherwise delete the pod together with the newer ReplicaSet.
#[tokio::test(flavor = "multi_thread")]
async fn pod_that_was_adopted_since_is_released() {
    let server = server().await;
    furnished(&server, "default").await;
    let mut bare = pod("bare", "i:1", "a");
    bare["metadata"]["labels"] = json!({"app": "web"});
    let bare = put(&server, PODS, bare).await;
    let at = newest(&server).await.to_string();
    put(&server, REPLICA_SETS, deployment("web", 1)).await;
    listed(&server, PODS, |pods| {
        pods[0]["metadata"]["ownerReferences"].is_array()
    })
    .await;

    let done = restore(&server, json!({"at": at, "namespace": "default"})).await;
    let expected = ["deleted apps/replicasets/web", "updated pods/bare"];
    assert_eq!(items(&done), expected, "{done}");
    let (_, again) = server.get(&format!("{PODS}/bare")).await;
    assert_eq!(again["metadata"]["uid"], bare["metadata"]["uid"]);
    assert_eq!(again["metadata"]["ownerReferences"], Value::Null);
}

#[tokio::test(start_paused = true)]
async fn an_undo_brings_back_what_a_wrong_owner_cost() {
    let server = server().await;
    furnished(&server, "default").await;
    put(&server, MAPS, map("web", "1")).await;
    let path = format!("{MAPS}/web");

    let absent = json!({"apiVersion": "v1", "kind": "Secret", "name": "absent", "uid": "11111111-1111-4111-8111-111111111111"});
    let mistake = json!({"metadata": {"ownerReferences": [absent]}});
    let changed = write_as(&server, "ops", &format!("PATCH {path}"), mistake).await;
    gone(&server, &path).await;

    let revision: u64 = changed["metadata"]["resourceVersion"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap();
    let done = restore(&server, json!({"undo": {"revision": revision}})).await;
    assert_eq!(done["exitCode"], 0, "{done}");
    assert_eq!(field(&server, &path, "/data/text").await, "1");
    assert_eq!(
        field(&server, &path, "/metadata/ownerReferences").await,
        Value::Null
    );
}
