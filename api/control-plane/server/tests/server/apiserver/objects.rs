//! Objects from their creation to their end: lists, watches, deletions.

use crate::harness::{MAPS, map, server};
use eventstore::Time;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn an_object_lives_and_its_past_stays() {
    let server = server().await;
    let (code, made) = server.json("POST", MAPS, map("web", "1")).await;
    assert_eq!((code, &made["data"]["k"]), (201, &json!("1")));
    let first = made["metadata"]["resourceVersion"]
        .as_str()
        .unwrap()
        .to_owned();
    let path = format!("{MAPS}/web");
    let (code, changed) = server
        .json("PATCH", &path, json!({"data": {"k": "2"}}))
        .await;
    assert_eq!(
        (code, &changed["data"]["k"], &changed["metadata"]["uid"]),
        (200, &json!("2"), &made["metadata"]["uid"])
    );
    let (_, same) = server
        .json("PATCH", &path, json!({"data": {"k": "2"}}))
        .await;
    assert_eq!(
        same["metadata"]["resourceVersion"], changed["metadata"]["resourceVersion"],
        "nothing changed, nothing was proposed"
    );
    let (code, gone) = server.json("DELETE", &path, json!({})).await;
    assert_eq!((code, &gone["status"]), (200, &json!("Success")), "{gone}");
    assert_eq!(server.get(&path).await.0, 404);

    let (code, then) = server.get(&format!("/at/{first}{path}")).await;
    assert_eq!((code, &then), (200, &made));
    let (_, list) = server
        .get(&format!(
            "/at/{first}{MAPS}?fieldSelector=metadata.name%3Dweb"
        ))
        .await;
    assert_eq!(list["items"].as_array().map(Vec::len), Some(1), "{list}");

    let (code, history) = server
        .get("/reckon/v1/history?resource=configmaps&namespace=default&name=web")
        .await;
    let told: Vec<(&str, &str, &str)> = history["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| {
            (
                item["change"].as_str().unwrap(),
                item["intent"].as_str().unwrap(),
                item["actor"]["name"].as_str().unwrap(),
            )
        })
        .collect();
    let expected = [
        ("deleted", "Delete", "admin"),
        ("updated", "Patch", "admin"),
        ("created", "Create", "admin"),
    ];
    assert_eq!((code, told), (200, expected.to_vec()));
    assert_eq!(
        history["items"][1]["diff"],
        json!([{"path": "data.k", "from": "1", "to": "2"}])
    );

    let (code, why) = server
        .get("/reckon/v1/why?resource=configmaps&namespace=default&name=kube-root-ca.crt")
        .await;
    let chain = why["chain"].as_array().unwrap();
    assert_eq!(
        (code, chain[0]["actor"]["kind"].as_str(), &why["complete"]),
        (200, Some("reconciler"), &json!(true)),
        "{why}"
    );

    let (_, verified) = server.get("/reckon/v1/verify").await;
    assert_eq!(verified["ok"], json!(true), "{verified}");
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_come_in_pages_of_one_revision() {
    let server = server().await;
    for index in 0..5 {
        let (code, _) = server
            .json("POST", MAPS, map(&format!("a{index}"), "1"))
            .await;
        assert_eq!(code, 201);
    }
    let (_, first) = server.get(&format!("{MAPS}?limit=2")).await;
    let names = |list: &Value| -> Vec<String> {
        list["items"]
            .as_array()
            .unwrap()
            .iter()
            .map(|item| item["metadata"]["name"].as_str().unwrap().to_owned())
            .collect()
    };
    assert_eq!(
        (names(&first), &first["metadata"]["remainingItemCount"]),
        (vec!["a0".into(), "a1".into()], &json!(4))
    );
    assert!(first["items"][0].get("kind").is_none());
    // What is made or deleted between pages is not seen by later ones.
    assert_eq!(server.json("POST", MAPS, map("a11", "1")).await.0, 201);
    assert_eq!(
        server
            .json("DELETE", &format!("{MAPS}/a3"), json!({}))
            .await
            .0,
        200
    );
    let token = first["metadata"]["continue"].as_str().unwrap();
    let (_, second) = server
        .get(&format!("{MAPS}?limit=2&continue={token}"))
        .await;
    assert_eq!(names(&second), ["a2", "a3"]);
    assert_eq!(
        second["metadata"]["resourceVersion"],
        first["metadata"]["resourceVersion"]
    );
    let (_, selected) = server.get(&format!("{MAPS}?labelSelector=none")).await;
    assert!(names(&selected).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn services_hold_their_addresses_alone() {
    let server = server().await;
    let services = "/api/v1/namespaces/default/services";
    let service = |name: &str, address: Option<&str>| {
        let mut object = json!({"metadata": {"name": name}, "spec": {"type": "NodePort", "ports": [{"port": 80}]}});
        if let Some(address) = address {
            object["spec"]["clusterIP"] = json!(address);
        }
        object
    };
    let (code, made) = server.json("POST", services, service("a", None)).await;
    assert_eq!(code, 201, "{made}");
    let address = made["spec"]["clusterIP"].as_str().unwrap().to_owned();
    assert!((30_000..=32_767).contains(&made["spec"]["ports"][0]["nodePort"].as_i64().unwrap()));
    let (code, refused) = server
        .json("POST", services, service("b", Some(&address)))
        .await;
    assert_eq!(
        (code, refused["details"]["causes"][0]["field"].as_str()),
        (422, Some("spec.clusterIPs")),
        "{refused}"
    );
    assert_eq!(
        server
            .json("DELETE", &format!("{services}/a"), json!({}))
            .await
            .0,
        200
    );
    let (code, made) = server
        .json("POST", services, service("b", Some(&address)))
        .await;
    assert_eq!(
        (code, made["spec"]["clusterIP"].as_str()),
        (201, Some(address.as_str())),
        "{made}"
    );
}

#[tokio::test(start_paused = true)]
async fn watches_show_what_begins_and_ceases_to_match() {
    let server = server().await;
    let labelled = |label: &str| json!({"metadata": {"name": "w", "labels": {"on": label}}});
    let (_, made) = server.json("POST", MAPS, labelled("yes")).await;
    let from = made["metadata"]["resourceVersion"].as_str().unwrap();
    for label in ["no", "yes"] {
        assert_eq!(
            server
                .json(
                    "PATCH",
                    &format!("{MAPS}/w"),
                    json!({"metadata": {"labels": {"on": label}}})
                )
                .await
                .0,
            200
        );
    }
    assert_eq!(
        server
            .json("DELETE", &format!("{MAPS}/w"), json!({}))
            .await
            .0,
        200
    );
    let (_, text) = server
        .get(&format!(
            "{MAPS}?watch=1&timeoutSeconds=1&resourceVersion={from}&labelSelector=on%3Dyes"
        ))
        .await;
    let seen: Vec<Value> = text
        .as_str()
        .unwrap()
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let told: Vec<(&str, &str)> = seen
        .iter()
        .map(|event| {
            (
                event["type"].as_str().unwrap(),
                event["object"]["metadata"]["labels"]["on"]
                    .as_str()
                    .unwrap(),
            )
        })
        .collect();
    assert_eq!(
        told,
        [("DELETED", "yes"), ("ADDED", "yes"), ("DELETED", "yes")]
    );
    let (_, text) = server
        .get(&format!("{MAPS}?watch=1&timeoutSeconds=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true&labelSelector=on"))
        .await;
    assert_eq!(text["type"], json!("BOOKMARK"), "{text}");
    assert_eq!(
        text["object"]["metadata"]["annotations"]["k8s.io/initial-events-end"],
        json!("true")
    );
}

#[tokio::test(start_paused = true)]
async fn what_is_deleted_is_marked_as_its_kind_goes() {
    let server = server().await;
    // path, name, object, propagation, what a watch shows of its deletion: what happened, generation, grace
    type Seen = (&'static str, Option<i64>, Option<i64>);
    type Row = (
        &'static str,
        &'static str,
        Value,
        &'static str,
        &'static [Seen],
    );
    // Left alone by our scheduler, which would write to it that it fits nowhere, at a moment of its own.
    let pod = json!({
        "metadata": {"name": "p"},
        "spec": {"schedulerName": "another", "containers": [{"name": "c", "image": "i"}]},
    });
    let rows: &[Row] = &[
        (
            "/api/v1/namespaces/default/pods",
            "p",
            pod,
            "Background",
            &[
                ("MODIFIED", Some(2), Some(0)),
                ("DELETED", Some(2), Some(0)),
            ],
        ),
        (
            MAPS,
            "gone",
            map("gone", "1"),
            "Background",
            &[("DELETED", None, None)],
        ),
        (
            "/api/v1/namespaces",
            "held",
            json!({"metadata": {"name": "held", "finalizers": ["example.com/hold"]}}),
            "Foreground",
            &[("MODIFIED", None, None)],
        ),
    ];
    for (path, name, object, propagation, expected) in rows {
        let (code, made) = server.json("POST", path, object.clone()).await;
        assert_eq!(code, 201, "{made}");
        let (_, list) = server.get(path).await;
        let from = list["metadata"]["resourceVersion"].as_str().unwrap();
        let (code, answer) = server
            .json(
                "DELETE",
                &format!("{path}/{name}"),
                json!({"propagationPolicy": propagation}),
            )
            .await;
        assert_eq!(code, 200, "{answer}");
        let (_, text) = server
            .get(&format!(
                "{path}?watch=1&timeoutSeconds=1&resourceVersion={from}&fieldSelector=metadata.name%3D{name}"
            ))
            .await;
        let text = match &text {
            Value::String(lines) => lines.clone(),
            one => one.to_string(),
        };
        let seen: Vec<Value> = text
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .filter(|event: &Value| {
                // The scheduler may say meanwhile that there is no node for the pod.
                event["type"] == "DELETED"
                    || !event["object"]["metadata"]["deletionTimestamp"].is_null()
            })
            .collect();
        let told: Vec<(&str, Option<i64>, Option<i64>)> = seen
            .iter()
            .take(expected.len())
            .map(|event| {
                let metadata = &event["object"]["metadata"];
                (
                    event["type"].as_str().unwrap(),
                    metadata["generation"].as_i64(),
                    metadata["deletionGracePeriodSeconds"].as_i64(),
                )
            })
            .collect();
        assert_eq!(&told, expected, "{text}");
    }
}

/// Clients written in Go read no year of five digits, and no list that has one.
#[tokio::test(flavor = "multi_thread")]
async fn a_grace_of_any_length_ends_at_a_time_that_clients_can_read() {
    let server = server().await;
    let pods = "/api/v1/namespaces/default/pods";
    let most = i64::from(i32::MAX);
    // name, what the pod says, what the caller does, what it is given
    for (name, own, asked, given) in [
        ("usual", 30, None, 30),
        ("own", i64::MAX, None, most),
        ("asked", 30, Some(i64::MAX), most),
        ("below", 30, Some(i64::MIN), 1),
    ] {
        let pod = json!({
            "metadata": {"name": name},
            "spec": {"nodeName": "n", "terminationGracePeriodSeconds": own, "containers": [{"name": "c", "image": "i"}]},
        });
        let (code, made) = server.json("POST", pods, pod).await;
        assert_eq!(code, 201, "{made}");
        for dry_run in [json!(["All"]), json!([])] {
            let options = json!({"gracePeriodSeconds": asked, "dryRun": dry_run});
            let (code, answer) = server
                .json("DELETE", &format!("{pods}/{name}"), options)
                .await;
            let metadata = &answer["metadata"];
            let at = metadata["deletionTimestamp"].as_str().and_then(Time::parse);
            let grace = metadata["deletionGracePeriodSeconds"].as_i64();
            assert_eq!((code, grace), (200, Some(given)), "{answer}");
            assert!(at.is_some(), "{answer}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_page_counts_the_remaining_items_after_the_cluster_has_changed() {
    let server = server().await;
    for number in 0..80 {
        assert_eq!(
            server
                .json("POST", MAPS, map(&format!("m{number}"), "v"))
                .await
                .0,
            201
        );
    }
    let (_, first) = server.get(&format!("{MAPS}?limit=5")).await;
    let remaining = first["metadata"]["remainingItemCount"].as_u64().unwrap();
    assert_eq!(server.json("POST", MAPS, map("new", "v")).await.0, 201);
    let token = first["metadata"]["continue"].as_str().unwrap();
    let (_, second) = server
        .get(&format!("{MAPS}?limit=5&continue={token}"))
        .await;
    assert_eq!(second["metadata"]["remainingItemCount"], remaining - 5);
}
