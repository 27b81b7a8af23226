//! What goes at the size bound: a flood's own old versions, and otherwise the oldest history. Holds stop both.

use super::retention::{MIB, create_many, noise, number, pass, rewrite, set, warnings};
use crate::harness::{MAPS, Server, map, server};
use serde_json::{Value, json};

const HOLDS: &str = "/reckon/v1/holds";
const RESTORE: &str = "/reckon/v1/restore";
const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";

/// Returns the revision of the write.
async fn write(server: &Server, method: &str, path: &str, body: Value) -> u64 {
    let (code, answer) = server.json(method, path, body).await;
    assert!(code < 300, "{method} {path}: {answer}");
    let version = answer["metadata"]["resourceVersion"].as_str();
    version.map_or_else(
        || server.replica().view().revision,
        |it| it.parse().unwrap(),
    )
}

/// The changes of all pages, oldest first.
async fn changes(server: &Server, query: &str, order: &str) -> Vec<Value> {
    let (mut items, mut token) = (Vec::new(), String::new());
    loop {
        let path = format!("/reckon/v1/changes?{query}&order={order}&limit=7&continue={token}");
        let (code, page) = server.get(&path).await;
        assert_eq!(code, 200, "{query}: {page}");
        items.extend_from_slice(page["items"].as_array().unwrap());
        let Some(next) = page["continue"].as_str() else {
            break;
        };
        next.clone_into(&mut token);
    }
    if order == "newest" {
        items.reverse();
    }
    items
}

fn maps_horizon(server: &Server) -> u64 {
    server.replica().view().retention.horizon_of("configmaps")
}

fn size(server: &Server) -> u64 {
    server.replica().retention().size().unwrap().bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_loses_its_own_old_versions_and_the_audit_trail_stays() {
    let server = server().await;
    set(&server, json!({"maxBytes": 2 * MIB})).await;
    let group = "rbac.authorization.k8s.io";
    let grant = json!({
        "metadata": {"name": "backdoor"},
        "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"apiGroup": group, "kind": "User", "name": "contractor"}],
    });
    let granted = write(&server, "POST", BINDINGS, grant).await;
    write(
        &server,
        "DELETE",
        &format!("{BINDINGS}/backdoor"),
        json!({}),
    )
    .await;
    write(&server, "POST", MAPS, map("evidence", "")).await;
    write(&server, "DELETE", &format!("{MAPS}/evidence"), json!({})).await;

    for name in ["first", "second", "third"] {
        rewrite(&server, name, 40, 100_000).await;
        // The pruned versions are still on the disk, and that prunes no more.
        for _ in 0..3 {
            assert_eq!(pass(&server).await, 0);
        }
        assert!(
            (MIB..=2 * MIB).contains(&size(&server)),
            "{}",
            size(&server)
        );
    }

    let grants = changes(
        &server,
        &format!("resource={group}/clusterrolebindings&name=backdoor"),
        "oldest",
    )
    .await;
    let binding = json!({"role": "ClusterRole/cluster-admin", "subjects": ["User/contractor"]});
    assert_eq!((grants.len(), &grants[0]["binding"]), (2, &binding));
    assert_eq!(server.get(&format!("/at/{granted}{MAPS}")).await.0, 410);

    for order in ["oldest", "newest"] {
        let evidence = changes(
            &server,
            "resource=configmaps&namespace=default&name=evidence&objects=true",
            order,
        )
        .await;
        let rows = evidence
            .iter()
            .map(|it| json!([it["actor"]["name"], it["verb"], it["pruned"], it["object"]]));
        assert_eq!(
            Value::from_iter(rows),
            json!([
                ["admin", "create", true, null],
                ["admin", "delete", true, null]
            ])
        );

        // This object's history lies on both sides of the resource's horizon.
        let third = changes(
            &server,
            "resource=configmaps&namespace=default&name=third",
            order,
        )
        .await;
        assert_eq!(third.len(), 41);
        assert!(third[1]["pruned"] == true && third[40]["diff"].is_array());
        assert!(third.is_sorted_by_key(|it| number(&it["revision"])));
    }
    assert_eq!(
        changes(&server, "user=admin&verb=patch", "oldest")
            .await
            .len(),
        120
    );
    let by_field = changes(&server, "resource=configmaps&field=data.k", "oldest").await;
    assert!(!by_field.is_empty() && by_field.iter().all(|it| it["pruned"].is_null()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_does_not_pass_over_a_kind_that_the_bound_has_pruned() {
    let server = server().await;
    let accounts = "/api/v1/namespaces/default/serviceaccounts";
    let at = write(
        &server,
        "POST",
        accounts,
        json!({"metadata": {"name": "shop"}}),
    )
    .await;
    write(&server, "DELETE", &format!("{accounts}/shop"), json!({})).await;
    rewrite(&server, "cache", 40, 100_000).await;
    let later = server.replica().view().revision - 1;
    let policy = json!({"maxBytes": 2 * MIB, "resources": {"configmaps": "1y"}});
    set(&server, policy).await;
    assert_eq!(pass(&server).await, 0);

    let mut request = json!({"namespace": "default", "at": at.to_string()});
    let (code, answer) = server.json("POST", RESTORE, request.clone()).await;
    assert!(
        code == 410
            && answer["message"]
                .as_str()
                .unwrap()
                .contains("--keep configmaps"),
        "{answer}"
    );

    request["exclude"] = json!([{"resource": "configmaps"}]);
    let (code, answer) = server.json("POST", RESTORE, request).await;
    assert_eq!(code, 200, "{answer}");
    assert_eq!(server.get(&format!("{accounts}/shop")).await.0, 200);

    let retained = json!({"namespace": "default", "at": later.to_string(), "dryRun": true});
    let (code, answer) = server.json("POST", RESTORE, retained).await;
    assert_eq!(code, 200, "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_keeps_a_flood_and_nothing_else_goes_in_its_place() {
    let server = server().await;
    rewrite(&server, "early", 3, 100_000).await;
    let (_, held) = server
        .json("POST", HOLDS, json!({"name": "case", "at": "now"}))
        .await;
    let held = number(&held["revision"]);
    rewrite(&server, "cache", 50, 100_000).await;

    let planned = set(&server, json!({"maxBytes": 2 * MIB, "dryRun": true})).await;
    assert_eq!(planned["change"]["horizons"], json!({"configmaps": held}));
    set(&server, json!({"maxBytes": 2 * MIB})).await;
    assert_eq!((pass(&server).await, maps_horizon(&server)), (0, held));
    let warned = warnings(&server).await;
    assert!(warned.contains("because hold case"), "{warned}");

    write(&server, "DELETE", &format!("{HOLDS}/case"), json!({})).await;
    assert_eq!(pass(&server).await, 0);
    assert!(maps_horizon(&server) > held + 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_hold_needs_a_start_and_oldest_keeps_what_has_happened() {
    let server = server().await;
    let created = write(&server, "POST", MAPS, map("evidence", "")).await;
    write(&server, "DELETE", &format!("{MAPS}/evidence"), json!({})).await;

    let (code, answer) = server
        .json("POST", HOLDS, json!({"name": "incident"}))
        .await;
    assert!(
        code == 400 && answer["message"].as_str().unwrap().contains("oldest"),
        "{answer}"
    );
    assert_eq!(server.get(HOLDS).await.1["items"], json!([]));

    let oldest = json!({"name": "incident", "at": "oldest"});
    write(&server, "POST", HOLDS, oldest.clone()).await;
    create_many(&server, 30, 100_000).await;
    set(&server, json!({"maxBytes": MIB})).await;
    assert_eq!(pass(&server).await, 0);
    assert_eq!(
        server.get(&format!("/at/{created}{MAPS}/evidence")).await.0,
        200
    );

    write(&server, "DELETE", &format!("{HOLDS}/incident"), json!({})).await;
    let horizon = pass(&server).await;
    assert!(horizon > created);
    assert_eq!(
        server.json("POST", HOLDS, oldest).await.1["revision"],
        horizon
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn after_ten_times_the_bound_the_newest_change_of_each_kind_can_be_undone() {
    const WRITE_BYTES: usize = 25_000;
    let labels = json!({"app": "web"});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": "web"}]}});
    let kinds = [
        ("/api/v1/namespaces/default/configmaps", json!({})),
        ("/api/v1/namespaces/default/secrets", json!({})),
        (
            "/api/v1/namespaces/default/services",
            json!({"spec": {"ports": [{"port": 80}]}}),
        ),
        (
            "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles",
            json!({}),
        ),
        (
            "/apis/apps/v1/namespaces/default/deployments",
            json!({"spec": {"selector": {"matchLabels": labels}, "template": template}}),
        ),
    ];
    let annotated =
        |seed: u64| json!({"metadata": {"annotations": {"v": noise(seed, WRITE_BYTES)}}});

    // How often the ConfigMap is written in each round, and whether it then gets a horizon of its own.
    for (map_writes, is_dominant) in [(1, false), (16, true)] {
        let server = server().await;
        set(&server, json!({"maxBytes": MIB})).await;
        for (collection, object) in &kinds {
            let mut object = object.clone();
            object["metadata"] = json!({"name": "web"});
            write(&server, "POST", collection, object).await;
        }

        // For each kind, its newest change and the seed of the version before.
        let mut newest = [(0, 0); 5];
        let mut seeds = [0; 5];
        let (mut seed, mut had_own_horizon) = (0, false);
        while seed * (WRITE_BYTES as u64) < 10 * MIB {
            for kind in std::iter::repeat_n(0, map_writes).chain(1..kinds.len()) {
                seed += 1;
                let path = format!("{}/web", kinds[kind].0);
                newest[kind] = (
                    write(&server, "PATCH", &path, annotated(seed)).await,
                    seeds[kind],
                );
                seeds[kind] = seed;
            }
            pass(&server).await;
            had_own_horizon |= server
                .replica()
                .view()
                .retention
                .resources()
                .next()
                .is_some();
        }
        assert!(pass(&server).await > 0);
        assert_eq!(had_own_horizon, is_dominant);
        assert!(size(&server) < 5 * MIB / 4, "{}", size(&server));

        for ((collection, _), (revision, earlier)) in kinds.iter().zip(newest) {
            let undo = json!({"namespace": "default", "undo": {"revision": revision}});
            let (code, answer) = server.json("POST", RESTORE, undo).await;
            assert_eq!(code, 200, "{collection}: {}", answer["message"]);
            let (_, object) = server.get(&format!("{collection}/web")).await;
            assert!(
                object["metadata"]["annotations"]["v"] == noise(earlier, WRITE_BYTES),
                "{collection}"
            );
        }
    }
}
