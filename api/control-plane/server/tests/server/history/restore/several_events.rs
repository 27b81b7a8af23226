//! A restore takes several events only if it is too large for one.

use super::*;

/// 4 MiB of changes at most go into one event.
#[tokio::test(flavor = "multi_thread")]
async fn what_is_too_large_for_one_event_is_a_sequence_that_says_so() {
    let server = server().await;
    let path = "/api/v1/namespaces/default/configmaps";
    let names: Vec<String> = (0..11).map(|number| format!("m{number:02}")).collect();
    for name in &names {
        let text = "x".repeat(900_000);
        let object = json!({"metadata": {"name": name}, "data": {"text": text}});
        put(&server, path, object).await;
    }
    let at = newest(&server).await;
    for name in &names {
        let (code, _) = server
            .json("DELETE", &format!("{path}/{name}"), json!({}))
            .await;
        assert_eq!(code, 200);
    }
    let asked =
        |dry_run: bool| json!({"at": at.to_string(), "namespace": "default", "dryRun": dry_run});
    let shown = restore(&server, asked(true)).await;
    let mut ids = BTreeSet::new();
    for again in [false, true] {
        let done = restore(&server, asked(false)).await;
        assert_eq!(items(&done), items(&shown));
        let all: Vec<String> = names
            .iter()
            .map(|name| format!("created configmaps/{name}"))
            .collect();
        assert_eq!((items(&done), &done["left"]), (all, &json!([])));
        let revisions = done["revisions"].as_array().unwrap().clone();
        assert_eq!(revisions.len(), 3, "{revisions:?}");
        let mut said = Vec::new();
        for revision in &revisions {
            let path = format!("/reckon/v1/events?from={revision}&to={revision}&limit=1");
            let (_, events) = server.get(&path).await;
            let event = &events["items"][0];
            assert_eq!(event["revision"], *revision, "{event}");
            let restore = &event["restore"];
            if let Some(next) = restore["continuedIn"].as_u64() {
                let text = event["intentText"].as_str().unwrap();
                assert!(
                    text.ends_with(&format!(", continued in revision {next}")),
                    "{text}"
                );
            }
            said.push((restore["continues"].clone(), restore["continuedIn"].clone()));
            ids.insert(event["id"].as_str().unwrap().to_owned());
        }
        let [one, two, three] = &revisions[..] else {
            unreachable!("they were counted");
        };
        let expected = [
            (Value::Null, two.clone()),
            (one.clone(), three.clone()),
            (two.clone(), Value::Null),
        ];
        assert_eq!(said, expected);
        if again {
            break;
        }
        for name in &names {
            let (code, _) = server
                .json("DELETE", &format!("{path}/{name}"), json!({}))
                .await;
            assert_eq!(code, 200);
        }
    }
    assert_eq!(
        ids.len(),
        2,
        "each of the two restores has an id of its own"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_namespace_that_went_comes_back_with_what_was_in_it() {
    let server = server().await;
    put(&server, NAMESPACES, json!({"metadata": {"name": "shop"}})).await;
    furnished(&server, "shop").await;
    let path = format!("{SHOP}/configmaps");
    let owner = put(&server, &path, map("owner", "1")).await;
    let mut owned = map("owned", "1");
    owned["metadata"]["ownerReferences"] = json!([{
        "apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": owner["metadata"]["uid"],
    }]);
    put(&server, &path, owned).await;
    let deployment = json!({"metadata": {"name": "web"}, "spec": {
        "replicas": 2, "selector": {"matchLabels": {"app": "web"}},
        "template": {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}},
    }});
    let deployments = "/apis/apps/v1/namespaces/shop/deployments";
    put(&server, deployments, deployment).await;
    let at = newest(&server).await;
    let (code, _) = server.json("DELETE", SHOP, json!({})).await;
    assert_eq!(code, 200);
    gone(&server, SHOP).await;

    let shown = restore(&server, json!({"at": at.to_string(), "dryRun": true})).await;
    let all = [
        "created apps/deployments/web",
        "created configmaps/kube-root-ca.crt",
        "created configmaps/owned",
        "created configmaps/owner",
        "created namespaces/shop",
        "created serviceaccounts/default",
    ];
    assert_eq!(items(&shown), all, "{shown}");
    assert_eq!(
        (&shown["left"], &shown["revisions"]),
        (&json!([]), &json!([])),
        "{shown}"
    );
    let fields: BTreeMap<String, Value> = shown["items"]
        .as_array()
        .unwrap()
        .iter()
        .find(|item| item["key"]["name"] == "owned")
        .unwrap()["diff"]
        .as_array()
        .unwrap()
        .iter()
        .map(|line| {
            assert_eq!(line["from"], Value::Null, "{line}");
            let path = line["path"].as_str().unwrap().to_owned();
            (path, line["to"].clone())
        })
        .collect();
    assert_eq!(fields["data"], json!({"text": "1"}), "{shown}");
    assert_eq!(fields["kind"], json!("ConfigMap"), "{shown}");
    assert_eq!(server.get(SHOP).await.0, 404, "a dry run changes nothing");
    let before = newest(&server).await;

    let done = restore(&server, json!({"at": at.to_string()})).await;
    assert_eq!(items(&done), all, "{done}");
    assert_eq!(done["left"], json!([]), "{done}");
    let revisions = done["revisions"].as_array().unwrap();
    assert_eq!(revisions.len(), 1, "{done}");
    assert!(revisions[0].as_u64() > Some(before), "{done}");
    let of = async |name: &str| {
        let path = "/reckon/v1/history?resource=configmaps&namespace=shop&limit=1&name=";
        let (_, history) = server.get(&format!("{path}{name}")).await;
        history["items"][0].clone()
    };
    let (first, second) = (of("owner").await, of("owned").await);
    assert_eq!(
        first["restore"],
        json!({"at": at, "continues": null, "continuedIn": null})
    );
    assert_eq!(first["intentText"], format!("Restore as of revision {at}"));
    assert_eq!(first["id"], second["id"], "one request");
    let id = first["id"].as_str().unwrap();
    let (_, outcome) = server.get(&format!("/reckon/v1/history?id={id}")).await;
    assert_eq!(outcome["revisions"], done["revisions"], "{outcome}");
    let (_, owner) = server.get(&format!("{path}/owner")).await;
    let (_, owned) = server.get(&format!("{path}/owned")).await;
    assert_eq!(
        owned["metadata"]["ownerReferences"][0]["uid"], owner["metadata"]["uid"],
        "{owned}"
    );
    let (code, web) = server.get(&format!("{deployments}/web")).await;
    assert_eq!((code, &web["spec"]["replicas"]), (200, &json!(2)), "{web}");
    // Its pods are its controllers' to make again.
    for _ in 0..200 {
        let (_, pods) = server.get(&format!("{SHOP}/pods")).await;
        if pods["items"].as_array().unwrap().len() == 2 {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("no pods: {:?}", server.get(&format!("{SHOP}/pods")).await);
}
