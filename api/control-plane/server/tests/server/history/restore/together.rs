//! An owner returns with its dependents, its status and its data.

use super::*;
use crate::harness::MAPS;
use http_body_util::BodyExt;

/// Also after an interruption, which the garbage collector has time to notice.
#[tokio::test(flavor = "multi_thread")]
async fn dependents_that_do_not_fit_into_one_event_come_before_their_owner() {
    let server = server().await;
    let owner = put(&server, DEPLOYMENTS, deployment("web", 0)).await;
    for number in 0..10 {
        let large = json!({"metadata": {"name": format!("m{number}"), "labels": {"large": ""}}, "data": {"text": "x".repeat(1_000_000)}});
        put(&server, MAPS, owned_by(&owner, true, large)).await;
    }
    let (request, web, large) = (
        moment(&server).await,
        format!("{DEPLOYMENTS}/web"),
        format!("{MAPS}?labelSelector=large"),
    );
    for interrupts in [false, true] {
        delete(&server, &web).await;
        listed(&server, &large, <[_]>::is_empty).await;
        let start = newest(&server).await;
        if interrupts {
            let mut body = server
                .open_post("/reckon/v1/restore?lines=true", &request)
                .await;
            while !str::from_utf8(body.frame().await.unwrap().unwrap().data_ref().unwrap())
                .unwrap()
                .contains("\"created\"")
            {}
            drop(body);
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        let done = restore(&server, request.clone()).await;
        assert_eq!(
            (&done["left"], &done["differences"]),
            (&json!([]), &Value::Null)
        );
        let events = server
            .replica()
            .store()
            .recorded(start + 1..=u64::MAX, 10_000)
            .unwrap();
        let records = Vec::from_iter(
            events
                .iter()
                .flat_map(|event| event.envelope.happened.changes()),
        );
        let before_owner = records
            .iter()
            .take_while(|record| record.key.resource != "apps/deployments");
        assert_eq!(
            before_owner
                .filter(|record| record.key.resource == "configmaps" && record.before == 0)
                .count(),
            10
        );
        assert!(
            records
                .iter()
                .all(|record| record.key.resource != "configmaps" || record.hash.is_some())
        );
        let uid = field(&server, &web, "/metadata/uid").await;
        for map in listed(&server, &large, |maps| maps.len() == 10).await {
            assert_eq!(map["metadata"]["ownerReferences"][0]["uid"], uid);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_owner_returns_in_the_event_that_cancels_its_claims_deletion() {
    let server = server().await;
    let owner = put(&server, MAPS, map("owner", "1")).await;
    let mut held = owned_by(&owner, true, claim("data"));
    held["metadata"]["finalizers"] = json!(["example.com/hold"]);
    put(&server, CLAIMS, held).await;
    let request = moment(&server).await;
    delete(&server, &format!("{MAPS}/owner")).await;
    listed(&server, CLAIMS, |claims| {
        claims[0]["metadata"]["deletionTimestamp"].is_string()
    })
    .await;

    let done = restore(&server, with(&request, "waitSeconds", json!(0))).await;
    assert_eq!(
        items(&done),
        [
            "created configmaps/owner",
            "updated persistentvolumeclaims/data"
        ]
    );
    assert_eq!(done["revisions"].as_array().unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deployment_whose_selector_allows_it_is_replaced_without_losing_its_pods() {
    let server = server().await;
    furnished(&server, "default").await;
    let mut web = deployment("web", 2);
    web["spec"]["template"]["metadata"]["labels"]["tier"] = json!("front");
    put(&server, DEPLOYMENTS, web.clone()).await;
    let uids =
        |pods: Vec<Value>| Vec::from_iter(pods.iter().map(|pod| pod["metadata"]["uid"].clone()));
    let before = uids(listed(&server, PODS, |pods| pods.len() == 2).await);
    let (request, path) = (moment(&server).await, format!("{DEPLOYMENTS}/web"));
    write_as(
        &server,
        "ann",
        &format!("DELETE {path}"),
        json!({"propagationPolicy": "Orphan"}),
    )
    .await;
    gone(&server, &path).await;
    web["spec"]["selector"]["matchLabels"]["tier"] = json!("front");
    put(&server, DEPLOYMENTS, web).await;
    listed(&server, REPLICA_SETS, |sets| {
        sets[0]["metadata"]["ownerReferences"].is_array()
    })
    .await;

    for dry_run in [true, false] {
        let done = restore(&server, with(&request, "dryRun", json!(dry_run))).await;
        assert_eq!(
            items(&done),
            [
                "created apps/deployments/web",
                "deleted apps/deployments/web"
            ],
            "{done}"
        );
    }
    let uid = field(&server, &path, "/metadata/uid").await;
    listed(&server, REPLICA_SETS, |sets| {
        sets[0]["metadata"]["ownerReferences"][0]["uid"] == uid
    })
    .await;
    assert_eq!(uids(listed(&server, PODS, |_| true).await), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_custom_resource_returns_with_its_last_status_before_the_deletion() {
    let server = server().await;
    define_runs(&server).await;
    put(&server, RUNS, a_run("r")).await;
    let (request, path) = (moment(&server).await, format!("{RUNS}/r"));
    patch(
        &server,
        &path,
        json!({"spec": {"size": 2}, "metadata": {"finalizers": ["example.com/hold"]}}),
    )
    .await;
    let status = json!({"phase": "Done", "observedGeneration": 2});
    patch(
        &server,
        &format!("{path}/status"),
        json!({"status": status}),
    )
    .await;
    delete(&server, &path).await;
    patch(
        &server,
        &format!("{path}/status"),
        json!({"status": {"phase": "Deleting"}}),
    )
    .await;
    patch(&server, &path, json!({"metadata": {"finalizers": null}})).await;

    for (without_status, expected) in [(false, json!([1, 4, status])), (true, json!([1, 5, null]))]
    {
        restore(
            &server,
            with(&request, "withoutStatus", json!(without_status)),
        )
        .await;
        let run = server.get(&path).await.1;
        assert_eq!(
            json!([
                run["spec"]["size"],
                run["metadata"]["generation"],
                run["status"]
            ]),
            expected
        );
        delete(&server, &path).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_claim_on_another_volume_is_a_failure_until_it_has_its_own_again() {
    let server = server().await;
    let path = format!("{CLAIMS}/data");
    let bind = async |name: &str| {
        let spec = json!({"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/data"}});
        put(
            &server,
            "/api/v1/persistentvolumes",
            json!({"metadata": {"name": name}, "spec": spec}),
        )
        .await;
        put(&server, CLAIMS, claim("data")).await;
        listed(&server, CLAIMS, |claims| {
            claims[0]["status"]["phase"] == "Bound"
        })
        .await;
    };
    bind("full").await;
    let request = moment(&server).await;
    delete(&server, &path).await;
    gone(&server, &path).await;
    bind("empty").await;

    let done = restore(&server, request.clone()).await;
    assert!(
        done["left"]
            .to_string()
            .contains("it was made again on the volume empty"),
        "{done}"
    );
    let done = restore(&server, done["questions"][0]["yes"]["request"].clone()).await;
    assert_eq!(
        (&done["left"], &done["differences"]),
        (&json!([]), &Value::Null)
    );
    let volume = format!("/at/{}/api/v1/persistentvolumes/full", done["revisions"][1]);
    assert_eq!(
        field(&server, &volume, "/spec/claimRef/uid").await,
        field(&server, &path, "/metadata/uid").await
    );
    listed(&server, CLAIMS, |claims| {
        claims[0]["status"]["phase"] == "Bound"
    })
    .await;
}
