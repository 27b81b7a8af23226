//! An undo inverts the selected changes and their cascades, and stops at a conflict.

use super::checks::{as_team, server_with_team};
use super::*;
use crate::harness::MAPS;

async fn undo(server: &Server, selection: Value) -> Value {
    restore(server, json!({"undo": selection})).await
}

/// Selects what ann changes from now on.
async fn by_ann(server: &Server) -> Value {
    json!({"user": "ann", "since": (newest(server).await + 1).to_string()})
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conflict_stops_the_undo_unless_it_is_skipped() {
    let server = server().await;
    let (path, secret) = (format!("{MAPS}/m"), format!("{SECRETS}/s"));
    put(
        &server,
        MAPS,
        json!({"metadata": {"name": "m"}, "data": {"a": "0", "b": "0"}}),
    )
    .await;
    put(
        &server,
        SECRETS,
        json!({"metadata": {"name": "s"}, "stringData": {"a": "0", "b": "0"}}),
    )
    .await;
    let selection = by_ann(&server).await;
    let mut changed = Vec::new();
    for (who, data) in [
        ("ann", json!({"a": "1", "b": "1"})),
        ("bob", json!({"b": "2", "c": "2"})),
    ] {
        changed.push(
            write_as(
                &server,
                who,
                &format!("PATCH {path}"),
                json!({"data": data}),
            )
            .await,
        );
        write_as(
            &server,
            who,
            &format!("PATCH {secret}"),
            json!({"stringData": data}),
        )
        .await;
    }

    let stopped = undo(&server, selection.clone()).await;
    let (revision, conflicts) = (
        changed[0]["metadata"]["resourceVersion"].as_str().unwrap(),
        notes(&stopped["conflicts"]),
    );
    assert_eq!(
        conflicts[0],
        format!(
            r#"configmaps/default/m: data.b: revision {revision} changed it from "0" to "1", and it has since become "2" (written by bob)"#
        )
    );
    assert!(
        conflicts.len() == 2 && !conflicts[1].contains("=="),
        "{stopped}"
    );
    let skipping = with(&selection, "skipConflicts", json!(true));
    let shown = restore(&server, json!({"undo": skipping, "dryRun": true})).await;
    assert_eq!(server.get(&path).await.1, changed[1]);
    let done = undo(&server, skipping).await;
    assert_eq!(
        (items(&done), notes(&done["conflicts"])),
        (items(&shown), conflicts)
    );
    assert_eq!(
        field(&server, &path, "/data").await,
        json!({"a": "0", "b": "2", "c": "2"})
    );
    assert_eq!(
        field(&server, &secret, "/data").await,
        json!({"a": "MA==", "b": "Mg==", "c": "Mg=="})
    );
    let history = "/reckon/v1/history?resource=configmaps&namespace=default&name=m&limit=1";
    assert_eq!(field(&server, history, "/items/0/intent").await, "Undo");
    undo(&server, json!({"id": done["id"]})).await;
    assert_eq!(field(&server, &path, "/data").await, changed[1]["data"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_others_have_written_is_never_deleted_or_overwritten() {
    let server = server().await;
    for name in ["deleted", "recreated", "replaced"] {
        put(&server, MAPS, map(name, "0")).await;
    }
    let selection = by_ann(&server).await;
    let owner = write_as(&server, "ann", &format!("POST {MAPS}"), map("owner", "1")).await;
    for (who, request, body) in [
        ("ann", format!("POST {MAPS}"), map("edited", "1")),
        ("ann", format!("POST {MAPS}"), map("alone", "1")),
        (
            "ann",
            format!("POST {NAMESPACES}"),
            json!({"metadata": {"name": "shop"}}),
        ),
        ("ann", format!("PATCH {MAPS}/deleted"), map("deleted", "1")),
        (
            "ann",
            format!("PATCH {MAPS}/replaced"),
            map("replaced", "1"),
        ),
        ("ann", format!("DELETE {MAPS}/recreated"), json!({})),
        ("bob", format!("PATCH {MAPS}/edited"), map("edited", "2")),
        (
            "bob",
            format!("POST {MAPS}"),
            owned_by(&owner, false, map("owned", "2")),
        ),
        ("bob", format!("POST {SHOP}/configmaps"), map("inside", "2")),
        ("bob", format!("DELETE {MAPS}/deleted"), json!({})),
        ("bob", format!("DELETE {MAPS}/replaced"), json!({})),
        ("bob", format!("POST {MAPS}"), map("replaced", "1")),
        ("bob", format!("POST {MAPS}"), map("recreated", "2")),
    ] {
        write_as(&server, who, &request, body).await;
    }

    let done = undo(&server, with(&selection, "skipConflicts", json!(true))).await;
    assert_eq!(items(&done), ["deleted configmaps/alone"], "{done}");
    let expected = [
        "configmaps/default/deleted: it has been deleted since",
        "configmaps/default/edited: the undo would delete it, but it has been changed since",
        "configmaps/default/owner: deleting it would also delete configmaps/default/owned",
        "configmaps/default/recreated: it has been created again",
        "configmaps/default/replaced: it has been deleted and created again",
        "namespaces/shop: deleting it would also delete configmaps/shop/inside",
    ];
    assert_eq!(
        notes(&done["conflicts"]),
        expected.map(|why| format!("{why} (written by bob)"))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_returns_with_its_cascade() {
    let server = server().await;
    define_runs(&server).await;
    put(&server, NAMESPACES, json!({"metadata": {"name": "shop"}})).await;
    let (run, owned) = (
        "/apis/example.com/v1/namespaces/shop/runs/r",
        format!("{SHOP}/configmaps/owned"),
    );
    let owner = put(&server, run.trim_end_matches("/r"), a_run("r")).await;
    patch(
        &server,
        &format!("{run}/status"),
        json!({"status": {"phase": "Done"}}),
    )
    .await;
    put(
        &server,
        &format!("{SHOP}/configmaps"),
        owned_by(&owner, true, map("owned", "1")),
    )
    .await;
    let definition = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/runs.example.com";
    // What is deleted and how, and whether the undo names its removal or starts before that.
    for (path, policy, waits) in [
        (run, "Background", true),
        (run, "Background", false),
        (run, "Foreground", true),
        (run, "Orphan", true),
        (run, "Orphan", false),
        (SHOP, "Background", true),
        (SHOP, "Background", false),
        (definition, "Background", true),
    ] {
        let (mut selection, start) = (by_ann(&server).await, newest(&server).await);
        write_as(
            &server,
            "ann",
            &format!("DELETE {path}"),
            json!({"propagationPolicy": policy}),
        )
        .await;
        if waits {
            gone(&server, path).await;
            let events = server
                .replica()
                .store()
                .recorded(start..=u64::MAX, 10_000)
                .unwrap();
            let mut records = events
                .iter()
                .flat_map(|event| event.envelope.happened.changes());
            let removal = records.rfind(|record| {
                !record.key.hidden() && path.ends_with(&format!("/{}", record.key.name))
            });
            selection = json!({"revision": removal.unwrap().revision});
        }
        let done = undo(&server, selection.clone()).await;
        let lists = json!([done["left"], done["conflicts"], done["differences"]]);
        assert_eq!(lists, json!([[], null, null]), "{path} {policy}");
        there(&server, run).await;
        assert_eq!(field(&server, run, "/status/phase").await, "Done");
        let reference = field(&server, &owned, "/metadata/ownerReferences/0/uid").await;
        assert_eq!(
            reference,
            field(&server, run, "/metadata/uid").await,
            "{path} {policy}: {done}"
        );
        let again = undo(&server, selection).await;
        assert_eq!(
            json!([again["items"], again["conflicts"]]),
            json!([[], null]),
            "{path} {policy}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stateful_set_grows_back_with_the_claims_that_it_deleted() {
    let server = server().await;
    furnished(&server, "default").await;
    let (sets, mut set) = (
        "/apis/apps/v1/namespaces/default/statefulsets",
        deployment("web", 1),
    );
    set["spec"]["volumeClaimTemplates"] = json!([claim("data")]);
    set["spec"]["persistentVolumeClaimRetentionPolicy"] = json!({"whenScaled": "Delete"});
    put(&server, sets, set).await;
    there(&server, &format!("{PODS}/web-0")).await;
    for is_undo in [true, false] {
        let request = if is_undo {
            json!({"undo": by_ann(&server).await})
        } else {
            with(
                &moment(&server).await,
                "include",
                json!([{"resource": "apps/statefulsets", "name": "web"}]),
            )
        };
        write_as(
            &server,
            "ann",
            &format!("PATCH {sets}/web"),
            json!({"spec": {"replicas": 0}}),
        )
        .await;
        gone(&server, &format!("{CLAIMS}/data-web-0")).await;
        let done = restore(&server, request).await;
        assert_eq!(
            items(&done),
            [
                "created persistentvolumeclaims/data-web-0",
                "updated apps/statefulsets/web"
            ],
            "{done}"
        );
        there(&server, &format!("{PODS}/web-0")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_team_undoes_only_what_it_may_restore() {
    let server = server_with_team().await;
    let selection = by_ann(&server).await;
    let foreign = write_as(
        &server,
        "ann",
        "POST /api/v1/namespaces/kube-public/configmaps",
        map("foreign", "1"),
    )
    .await;
    write_as(&server, "ann", &format!("POST {MAPS}"), map("own", "1")).await;
    write_as(
        &server,
        "ann",
        &format!("POST {SECRETS}"),
        json!({"metadata": {"name": "s"}}),
    )
    .await;

    as_team(&server, json!({"undo": selection}), 403).await;
    let revision: u64 = foreign["metadata"]["resourceVersion"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap();
    as_team(
        &server,
        json!({"undo": {"revision": revision}, "namespace": "default"}),
        404,
    )
    .await;
    let done = as_team(
        &server,
        json!({"undo": selection, "namespace": "default"}),
        200,
    )
    .await;
    assert_eq!(items(&done), ["deleted configmaps/own"]);
    assert!(
        done["left"].to_string().contains("history/secrets")
            && !done.to_string().contains("foreign"),
        "{done}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_selection_that_names_nothing_is_an_error() {
    let server = server().await;
    for (selection, code, cause) in [
        (json!({}), 400, "exactly one of"),
        (json!({"user": "ann"}), 400, "since with any filters"),
        (json!({"user": "ann", "since": "soon"}), 400, "RFC 3339"),
        (json!({"revision": 999_999}), 400, "there is no revision"),
        (json!({"revision": 1}), 404, "found no change"),
        (
            json!({"user": "typo", "since": "2020-01-01T00:00:00Z"}),
            404,
            "the changes of typo",
        ),
        (json!({"release": "typo"}), 404, "release default/typo"),
        (json!({"id": server.replica().ids().uuid()}), 404, "request"),
    ] {
        let answer = server
            .json(
                "POST",
                "/reckon/v1/restore",
                json!({"undo": selection, "namespace": "default"}),
            )
            .await;
        assert!(
            answer.0 == code && answer.1["message"].as_str().unwrap().contains(cause),
            "{answer:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_orphan_regains_no_owner_that_an_undone_change_gave_it() {
    let server = server().await;
    let first = put(&server, MAPS, map("first", "1")).await;
    let second = put(&server, MAPS, map("second", "1")).await;
    let before = put(&server, MAPS, owned_by(&first, true, map("owned", "1"))).await;
    let references = &before["metadata"]["ownerReferences"];
    let added = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "second", "uid": second["metadata"]["uid"]});
    let (selection, owned) = (by_ann(&server).await, format!("{MAPS}/owned"));
    let adoption = json!({"metadata": {"ownerReferences": [references[0], added]}});
    write_as(&server, "ann", &format!("PATCH {owned}"), adoption).await;
    let owners = [format!("{MAPS}/first"), format!("{MAPS}/second")];
    for path in &owners {
        let options = json!({"propagationPolicy": "Orphan"});
        write_as(&server, "ann", &format!("DELETE {path}"), options).await;
        gone(&server, path).await;
    }

    for run in ["first run", "second run"] {
        let done = undo(&server, selection.clone()).await;
        let lists = json!([done["left"], done["conflicts"], done["differences"]]);
        assert_eq!(lists, json!([[], null, null]), "{run}");
        for path in &owners {
            there(&server, path).await;
        }
        let now = field(&server, &owned, "/metadata/ownerReferences").await;
        assert_eq!(&now, references, "{run}");
    }
}
