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
