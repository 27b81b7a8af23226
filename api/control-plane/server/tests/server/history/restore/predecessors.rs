//! No restore starts a second writer, with the real controllers. The test plays the pod's node.

use super::checks::as_team;
use super::*;
use crate::harness::MAPS;
use crate::harness::webhook::{Mock, VALIDATING, allow, on};
use http_body_util::BodyExt;
use tokio::time::{Instant, sleep};

const WEB: &str = "/apis/apps/v1/namespaces/default/deployments/web";

async fn server_with_node() -> Server {
    let server = server().await;
    furnished(&server, "default").await;
    put(&server, "/api/v1/nodes", json!({"metadata": {"name": "n"}})).await;
    report_node(&server, "True").await;
    server
}

async fn report_node(server: &Server, ready: &str) {
    let status = json!({"status": {"conditions": [{"type": "Ready", "status": ready}]}});
    patch(server, "/api/v1/nodes/n/status", status).await;
}

/// Of a pod that writes to a host path on the node `n`.
fn database_spec(grace_s: u32) -> Value {
    json!({
        "nodeName": "n",
        "terminationGracePeriodSeconds": grace_s,
        "volumes": [{"name": "data", "hostPath": {"path": "/srv/db"}}],
        "containers": [{"name": "c", "image": "i", "volumeMounts": [{"name": "data", "mountPath": "/data"}]}],
    })
}

/// Creates the Deployment `web` with such a pod, and returns the pod's name.
async fn start_database(server: &Server, namespace: &str, grace_s: u32) -> String {
    let mut database = deployment("db", 1);
    database["spec"]["template"]["spec"] = database_spec(grace_s);
    let deployments = format!("/apis/apps/v1/namespaces/{namespace}/deployments");
    put(server, &deployments, database).await;

    let pods = format!("{NAMESPACES}/{namespace}/pods");
    let pods = listed(server, &pods, |pods| pods.len() == 1).await;
    pods[0]["metadata"]["name"].as_str().unwrap().to_owned()
}

/// Also asserts that it is the only pod.
async fn until_terminating(server: &Server, pods: &str) {
    listed(server, pods, |pods| {
        pods.len() == 1 && pods[0]["metadata"]["deletionTimestamp"].is_string()
    })
    .await;
}

async fn remove(server: &Server, pod: &str) {
    let options = json!({"gracePeriodSeconds": 0});
    write_as(server, "root", &format!("DELETE {pod}"), options).await;
}

async fn until_replaced(server: &Server, pods: &str, old: &str) {
    listed(server, pods, |pods| {
        pods.len() == 1 && pods[0]["metadata"]["name"] != old
    })
    .await;
}

/// Streams the restore, and runs `meanwhile` with the first `waitingFor`. Returns the last line.
async fn restore_and(
    server: &Server,
    request: &Value,
    meanwhile: impl AsyncFnOnce(Value),
) -> Value {
    let path = "/reckon/v1/restore?lines=true";
    let mut body = server.open_post(path, request).await;
    let (mut last, mut meanwhile) = (Value::Null, Some(meanwhile));
    while let Some(frame) = body.frame().await {
        let Ok(line) = serde_json::from_slice(frame.unwrap().data_ref().unwrap()) else {
            continue;
        };
        last = line;
        if let Some(meanwhile) = meanwhile.take_if(|_| last["waitingFor"].is_array()) {
            meanwhile(last["waitingFor"].clone()).await;
        }
    }
    assert!(meanwhile.is_none(), "it did not wait: {last}");
    last
}

#[tokio::test(start_paused = true)]
async fn no_second_pod_starts_whichever_way_the_first_was_stopped() {
    let foreground = json!({"propagationPolicy": "Foreground"});
    for (mistake, body) in [
        (format!("DELETE {WEB}"), json!({})),
        (format!("DELETE {WEB}"), foreground),
        (format!("PATCH {WEB}"), json!({"spec": {"replicas": 0}})),
    ] {
        let server = server_with_node().await;
        let old = start_database(&server, "default", 300).await;
        put(&server, MAPS, map("settings", "1")).await;
        let since = (newest(&server).await + 1).to_string();
        let settings = format!("{MAPS}/settings");
        write_as(&server, "ann", &format!("DELETE {settings}"), json!({})).await;
        write_as(&server, "ann", &mistake, body).await;
        until_terminating(&server, PODS).await;

        let request = json!({"undo": {"user": "ann", "since": since}});
        let shown = restore(&server, with(&request, "dryRun", json!(true))).await;
        let warning = format!(
            "apps/deployments/default/web: its predecessor's pod {old} may still write to the host path /srv/db; \
             the restore would wait up to 120 s for that pod to stop"
        );
        assert_eq!(notes(&shown["warnings"]), [warning], "{mistake}");
        assert_eq!(shown["exitCode"], 0, "{mistake}: {shown}");

        let done = restore_and(&server, &request, async |waiting_for| {
            assert_eq!(waiting_for, json!([format!("pods/default/{old}")]));
            assert_eq!(server.get(&settings).await.0, 200);
            sleep(Duration::from_secs(100)).await;
            until_terminating(&server, PODS).await;
            remove(&server, &format!("{PODS}/{old}")).await;
        })
        .await;
        assert_eq!(done["exitCode"], 0, "{mistake}: {done}");
        until_replaced(&server, PODS, &old).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_wait_ends_with_the_grace_period_or_at_its_limit() {
    // The pod's grace period, `waitSeconds`, the duration of the restore, its reason.
    for (grace_s, limit_s, expected_s, reason) in [
        (20, None, 30, "its grace period is over"),
        (3600, None, 120, "it has not stopped yet"),
        (3600, Some(5), 5, "it has not stopped yet"),
    ] {
        let server = server_with_node().await;
        let old = start_database(&server, "default", grace_s).await;
        let request = with(&moment(&server).await, "waitSeconds", json!(limit_s));
        delete(&server, WEB).await;
        until_terminating(&server, PODS).await;

        let started = Instant::now();
        let done = restore(&server, request).await;
        let took_s = started.elapsed().as_secs();
        assert!(took_s.abs_diff(expected_s) <= 1, "{took_s} s: {done}");
        assert_eq!(done["exitCode"], 1, "{done}");
        let not_back = notes(&done["notBack"]);
        assert!(
            not_back.len() == 1 && not_back[0].contains(reason),
            "{done}"
        );
        assert_eq!(server.get(WEB).await.0, 404);

        remove(&server, &format!("{PODS}/{old}")).await;
        let done = restore(&server, done["cures"][0]["request"].clone()).await;
        assert_eq!(items(&done), ["created apps/deployments/web"]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_loss_of_the_node_ends_the_wait_and_a_dry_run_predicts_that() {
    let server = server_with_node().await;
    start_database(&server, "default", 300).await;
    let request = moment(&server).await;
    delete(&server, WEB).await;
    until_terminating(&server, PODS).await;

    let started = Instant::now();
    let done = restore_and(&server, &request, async |_| {
        report_node(&server, "Unknown").await;
    })
    .await;
    assert!(started.elapsed() < Duration::from_secs(2));
    assert!(notes(&done["notBack"])[0].contains("its node n is lost"));

    let shown = restore(&server, with(&request, "dryRun", json!(true))).await;
    assert_eq!(shown["notBack"], done["notBack"]);
    assert_eq!(shown["exitCode"], 1);
}

#[tokio::test(start_paused = true)]
async fn a_namespace_is_back_at_once_and_its_database_after_the_old_pod() {
    let server = server_with_node().await;
    put(&server, NAMESPACES, json!({"metadata": {"name": "shop"}})).await;
    furnished(&server, "shop").await;
    let old = start_database(&server, "shop", 300).await;
    let pods = format!("{SHOP}/pods");
    let since = (newest(&server).await + 1).to_string();
    write_as(&server, "ann", &format!("DELETE {SHOP}"), json!({})).await;
    until_terminating(&server, &pods).await;

    let request = json!({"undo": {"user": "ann", "since": since}});
    let done = restore_and(&server, &request, async |_| {
        assert_eq!(field(&server, SHOP, "/status/phase").await, "Active");
        sleep(Duration::from_secs(60)).await;
        until_terminating(&server, &pods).await;
        remove(&server, &format!("{pods}/{old}")).await;
    })
    .await;
    assert_eq!(done["exitCode"], 0, "{done}");
    until_replaced(&server, &pods, &old).await;
}

#[tokio::test(start_paused = true)]
async fn a_custom_resource_returns_after_a_slow_shutdown_and_its_pod_is_left_to_the_operator() {
    let server = server_with_node().await;
    define_runs(&server).await;
    let owner = put(&server, RUNS, a_run("db")).await;
    let database = json!({"metadata": {"name": "db"}, "spec": database_spec(300)});
    put(&server, PODS, owned_by(&owner, true, database)).await;
    let request = moment(&server).await;
    let (run, pod) = (format!("{RUNS}/db"), format!("{PODS}/db"));
    delete(&server, &run).await;
    until_terminating(&server, PODS).await;

    let done = restore_and(&server, &request, async |_| {
        sleep(Duration::from_secs(60)).await;
        assert_eq!(server.get(&run).await.0, 404);
        let stopped = json!({"status": {"phase": "Succeeded"}});
        patch(&server, &format!("{pod}/status"), stopped).await;
        sleep(Duration::from_secs(3)).await;
        remove(&server, &pod).await;
    })
    .await;
    assert_eq!(done["exitCode"], 0, "{done}");
    let uid = field(&server, &run, "/metadata/uid").await;
    assert_eq!(uid, owner["metadata"]["uid"]);
    // For three seconds the operator has seen its resource without a running pod.
    assert_eq!(server.get(&pod).await.0, 404);
    assert_eq!(done["kept"][0]["key"], "pods/default/db", "{done}");
}

/// The name of the only pod, once that is not `old`.
async fn successor(server: &Server, old: &str) -> String {
    until_replaced(server, PODS, old).await;
    let pods = listed(server, PODS, |_| true).await;
    pods[0]["metadata"]["name"].as_str().unwrap().to_owned()
}

/// Lets the only pod take a minute to stop, and asserts that no other starts meanwhile.
async fn stop_slowly(server: &Server, pod: &str) {
    until_terminating(server, PODS).await;
    sleep(Duration::from_secs(60)).await;
    until_terminating(server, PODS).await;
    remove(server, &format!("{PODS}/{pod}")).await;
}

fn recreate() -> Value {
    json!({"type": "Recreate", "rollingUpdate": null})
}

#[tokio::test(start_paused = true)]
async fn an_undo_takes_back_recreate_only_after_the_old_pod_has_stopped() {
    let server = server_with_node().await;
    let first = start_database(&server, "default", 300).await;
    let before = field(&server, WEB, "/spec").await;
    let since = (newest(&server).await + 1).to_string();
    let release = json!({"strategy": recreate(), "template": {"spec": {"hostname": "wrong"}}});
    write_as(
        &server,
        "ann",
        &format!("PATCH {WEB}"),
        json!({"spec": release}),
    )
    .await;
    stop_slowly(&server, &first).await;
    let second = successor(&server, &first).await;

    let request = json!({"undo": {"user": "ann", "since": since}});
    let shown = restore(&server, with(&request, "dryRun", json!(true))).await;
    let done = restore_and(&server, &request, async |_| {
        stop_slowly(&server, &second).await
    })
    .await;

    assert_eq!(items(&shown), ["updated apps/deployments/web"; 2]);
    assert!(
        notes(&shown["warnings"])[0].contains("would wait"),
        "{shown}"
    );
    assert_eq!(shown["exitCode"], 0, "{shown}");
    assert_eq!(done["exitCode"], 0, "{done}");
    assert_eq!(field(&server, WEB, "/spec").await, before);
    successor(&server, &second).await;
}

#[tokio::test(start_paused = true)]
async fn a_restart_after_recreate_was_taken_back_starts_no_second_pod() {
    let server = server_with_node().await;
    put(&server, MAPS, map("settings", "right")).await;
    let mut database = deployment("db", 1);
    let spec = &mut database["spec"]["template"]["spec"];
    *spec = database_spec(300);
    spec["containers"][0]["envFrom"] = json!([{"configMapRef": {"name": "settings"}}]);
    put(
        &server,
        "/apis/apps/v1/namespaces/default/deployments",
        database,
    )
    .await;
    let old = successor(&server, "").await;

    let request = with(&moment(&server).await, "restart", json!(true));
    patch(
        &server,
        &format!("{MAPS}/settings"),
        map("settings", "wrong"),
    )
    .await;
    patch(&server, WEB, json!({"spec": {"strategy": recreate()}})).await;
    sleep(Duration::from_secs(5)).await;
    let state = json!({"running": {"startedAt": "2200-01-01T00:00:00Z"}});
    let status = json!({"phase": "Running", "containerStatuses": [{"name": "c", "state": state}]});
    patch(
        &server,
        &format!("{PODS}/{old}/status"),
        json!({"status": status}),
    )
    .await;

    let done = restore(&server, request).await;
    assert_eq!(done["exitCode"], 0, "{done}");
    assert!(done["stalePods"][0].is_null(), "{done}");
    assert_eq!(
        field(&server, WEB, "/spec/strategy/type").await,
        "RollingUpdate"
    );
    stop_slowly(&server, &old).await;
    successor(&server, &old).await;
}

/// The answer to the conflict accepts the second writer too.
#[tokio::test(start_paused = true)]
async fn the_question_about_a_conflict_shows_the_second_writer() {
    let server = server_with_node().await;
    let old = start_database(&server, "default", 300).await;
    let since = (newest(&server).await + 1).to_string();
    for (user, path) in [("ann", "/srv/a"), ("bob", "/srv/b")] {
        let spec = json!({"volumes": [{"name": "data", "hostPath": {"path": path}}]});
        let change = json!({"spec": {"template": {"spec": spec}}});
        write_as(&server, user, &format!("PATCH {WEB}"), change).await;
    }
    remove(&server, &format!("{PODS}/{old}")).await;
    let other = json!({"metadata": {"name": "other"}, "spec": database_spec(30)});
    put(&server, PODS, other).await;

    let done = restore(&server, json!({"undo": {"user": "ann", "since": since}})).await;
    let [question] = &done["questions"].as_array().unwrap()[..] else {
        panic!("{done}");
    };
    let reasons = notes(&question["objects"]).join("\n");
    assert!(reasons.contains("written by bob"), "{reasons}");
    assert!(reasons.contains("beside pods/default/other"), "{reasons}");
}

/// The user `team` may restore Deployments in `default`, and may not read pods.
async fn allow_team(server: &Server) {
    let rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
    let resources = ["deployments", "restores", "history"];
    let rule = json!({"apiGroups": ["*"], "verbs": ["*"], "resources": resources});
    let role = json!({"metadata": {"name": "team"}, "rules": [rule]});
    put(server, &format!("{rbac}/roles"), role).await;
    let binding = json!({
        "metadata": {"name": "team"},
        "roleRef": {"kind": "Role", "name": "team"},
        "subjects": [{"kind": "User", "name": "team"}],
    });
    put(server, &format!("{rbac}/rolebindings"), binding).await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_the_caller_may_not_see_holds_the_workload_and_is_not_named() {
    let server = server_with_node().await;
    allow_team(&server).await;
    let old = start_database(&server, "default", 20).await;
    let request = moment(&server).await;
    delete(&server, WEB).await;
    until_terminating(&server, PODS).await;

    let shown = as_team(&server, with(&request, "dryRun", json!(true)), 200).await;
    let done = as_team(&server, request, 200).await;
    assert_eq!(done["notBack"][0]["key"], "apps/deployments/default/web");
    assert_eq!(server.get(WEB).await.0, 404);
    for answer in [shown, done].map(|it| it.to_string()) {
        assert!(answer.contains("a pod of its predecessor"), "{answer}");
        assert!(!answer.contains(&old), "{answer}");
    }
}

/// A webhook stops the team's restore between its plan and its write.
#[tokio::test(start_paused = true)]
async fn a_pod_whose_deletion_begins_after_the_plan_still_holds_the_workload() {
    let server = server_with_node().await;
    allow_team(&server).await;
    let old = start_database(&server, "default", 20).await;
    let request = moment(&server).await;
    let options = json!({"propagationPolicy": "Orphan"});
    write_as(&server, "ann", &format!("DELETE {WEB}"), options).await;
    gone(&server, WEB).await;
    let rule = on("CREATE", "deployments");
    let hook = Mock::install(&server, VALIDATING, "slow", rule, allow).await;
    // The first call is the rehearsal's.
    hook.answer_up_to(1);

    let (done, ()) = tokio::join!(as_team(&server, request, 200), async {
        hook.called(2).await;
        delete(&server, REPLICA_SETS).await;
        until_terminating(&server, PODS).await;
        hook.release();
    });
    assert_eq!(done["exitCode"], 1, "{done}");
    assert_eq!(server.get(WEB).await.0, 404);
    assert_eq!(server.get(&format!("{PODS}/{old}")).await.0, 200);
}
