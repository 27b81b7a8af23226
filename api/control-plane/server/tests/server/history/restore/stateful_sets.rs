//! What a restore does to the claims of a StatefulSet.

use super::*;

const SETS: &str = "/apis/apps/v1/namespaces/default/statefulsets";

#[tokio::test(flavor = "multi_thread")]
async fn a_newer_claim_stays_if_the_restored_set_uses_it() {
    let server = server().await;
    furnished(&server, "default").await;
    let mut set = deployment("db", 1);
    set["spec"]["podManagementPolicy"] = json!("Parallel");
    set["spec"]["volumeClaimTemplates"] = json!([{
        "metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    }]);
    let set = put(
        &server,
        SETS,
        json!({"metadata": {"name": "db"}, "spec": set["spec"]}),
    )
    .await;
    // The controller has not created the claim yet.
    let at = &set["metadata"]["resourceVersion"];
    patch(
        &server,
        &format!("{SETS}/db"),
        json!({"spec": {"replicas": 2}}),
    )
    .await;
    let [used, newer] = [0, 1].map(|ordinal| format!("{CLAIMS}/data-db-{ordinal}"));
    there(&server, &used).await;
    there(&server, &newer).await;
    let uid = server.get(&used).await.1["metadata"]["uid"].take();

    let done = restore(&server, json!({"at": at, "namespace": "default"})).await;
    let notice = "not deleted, because the StatefulSet db uses it";
    assert!(done.to_string().contains(notice), "{done}");
    gone(&server, &newer).await;
    let (_, claim) = server.get(&used).await;
    assert_eq!(claim["metadata"]["uid"], uid);
    assert!(claim["metadata"]["deletionTimestamp"].is_null(), "{claim}");
}

/// The set was deleted with `--cascade=orphan`, and created again with a larger claim template.
#[tokio::test(start_paused = true)]
async fn a_restore_across_a_recreated_set_keeps_its_pods_and_claims() {
    let server = server().await;
    furnished(&server, "default").await;
    let set = |size: &str| {
        let mut spec = deployment("db", 3)["spec"].take();
        let claim =
            json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}});
        spec["podManagementPolicy"] = json!("Parallel");
        spec["persistentVolumeClaimRetentionPolicy"] = json!({"whenDeleted": "Delete"});
        spec["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": claim}]);
        json!({"metadata": {"name": "db"}, "spec": spec})
    };
    let owned_uids = async || {
        let mut uids = Vec::new();
        for list in [PODS, CLAIMS] {
            let is_owned = |it: &Value| {
                it["metadata"]["ownerReferences"].is_array()
                    && it["metadata"]["deletionTimestamp"].is_null()
            };
            let found = listed(&server, list, |all| {
                all.len() == 3 && all.iter().all(is_owned)
            })
            .await;
            uids.extend(found.iter().map(|it| it["metadata"]["uid"].clone()));
        }
        uids
    };
    put(&server, SETS, set("1Gi")).await;
    let (before, request) = (owned_uids().await, moment(&server).await);

    let path = format!("{SETS}/db");
    let orphan = json!({"propagationPolicy": "Orphan"});
    write_as(&server, "ops", &format!("DELETE {path}"), orphan).await;
    gone(&server, &path).await;
    put(&server, SETS, set("2Gi")).await;
    assert_eq!(owned_uids().await, before);

    let done = restore(&server, request).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(owned_uids().await, before, "{done}");
    let size = "/spec/volumeClaimTemplates/0/spec/resources/requests/storage";
    assert_eq!(field(&server, &path, size).await, "1Gi", "{done}");
}
