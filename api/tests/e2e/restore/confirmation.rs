//! Colleagues write while `reckon undo` and `reckon restore` wait for an answer, or between their events.

use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::terminal::Terminal;
use crate::harness::{image, wait};

/// Returns the revision.
pub(super) fn write(cluster: &Cluster, user: &str, arguments: &str) -> String {
    let version = "-o=jsonpath={.metadata.resourceVersion}";
    let line = format!("--as {user} --as-group system:masters {version} {arguments}");
    cluster.kubectl(&Vec::from_iter(line.split(' ')))
}

pub(super) fn set(cluster: &Cluster, user: &str, name: &str, data: Value) -> String {
    let patch = json!({"data": data});
    write(cluster, user, &format!("patch configmap {name} -p {patch}"))
}

pub(super) fn data(cluster: &Cluster, name: &str) -> Value {
    cluster.kubectl_json(&["get", "configmap", name])["data"].take()
}

#[track_caller]
pub(super) fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[test]
#[ignore = "system"]
fn a_command_writes_only_what_its_user_has_seen() {
    let mut cluster = Cluster::one_server();
    an_answer_covers_no_later_edit(&cluster);
    a_confirmation_covers_no_later_object(&cluster);
    an_edit_between_two_events_stays(&cluster);
    cluster.stop();
}

fn an_answer_covers_no_later_edit(cluster: &Cluster) {
    let create = "create configmap web --from-literal=size=1 --from-literal=image=good";
    write(cluster, "ann", create);
    let mistake = set(cluster, "ann", "web", json!({"size": "2", "image": "bad"}));
    set(cluster, "bob", "web", json!({"size": "3"}));

    let mut terminal = Terminal::start(cluster, &format!("undo {mistake}"));
    assert_has(&terminal.question(), &["written by bob"]);
    set(cluster, "eve", "web", json!({"image": "other"}));
    terminal.answer("y");
    assert_has(
        &terminal.question(),
        &["written by eve", "earlier version?"],
    );
    assert_eq!(data(cluster, "web")["image"], "other");

    terminal.answer("y");
    let (has_succeeded, said) = terminal.end();
    assert!(has_succeeded, "{said}");
    assert_eq!(data(cluster, "web"), json!({"size": "1", "image": "good"}));
}

fn a_confirmation_covers_no_later_object(cluster: &Cluster) {
    let at = set(cluster, "ann", "web", json!({"size": "4"}));
    write(cluster, "ann", "create configmap newer");

    let mut terminal = Terminal::start(cluster, &format!("restore -n default --at {at}"));
    assert_has(&terminal.question(), &["configmaps/default/newer"]);
    set(cluster, "bob", "web", json!({"size": "5"}));
    write(
        cluster,
        "bob",
        "create secret generic login --from-literal=k=v",
    );
    terminal.answer("y");
    assert_has(
        &terminal.question(),
        &[
            "nothing was written",
            "configmaps/default/web not back: bob changed it after the dry run",
            "secrets/default/login not back: bob created it after the dry run",
            "secrets/default/login would be deleted",
            r#"{"k":"***"}"#,
        ],
    );

    terminal.answer("n");
    let (has_succeeded, said) = terminal.end();
    assert!(!has_succeeded && said.contains("nothing was changed"));
    assert_eq!(data(cluster, "web")["size"], "5");
    cluster.kubectl(&["get", "secret/login", "configmap/newer"]);
}

fn an_edit_between_two_events_stays(cluster: &Cluster) {
    let at = write(
        cluster,
        "ann",
        "create configmap frozen --from-literal=k=old",
    );
    let frozen = json!({"immutable": true, "metadata": {"finalizers": ["example.com/hold"]}, "data": {"k": "new"}});
    write(
        cluster,
        "ann",
        &format!("patch configmap frozen -p {frozen}"),
    );

    let arguments = format!("restore configmap/frozen configmap/web --at {at}");
    let mut terminal = Terminal::start(cluster, &arguments);
    terminal.answer("y");
    wait::until("the deletion", 30, || {
        let object = cluster.kubectl_json(&["get", "configmap", "frozen"]);
        let is_deleted = object["metadata"]["deletionTimestamp"].is_string();
        is_deleted.then_some(()).ok_or(object)
    });
    set(cluster, "bob", "web", json!({"size": "6"}));
    let release = r#"{"metadata":{"finalizers":null}}"#;
    cluster.kubectl(&["patch", "configmap", "frozen", "-p", release]);

    let parts = ["Partly restored", "frozen recreated", "bob changed it"];
    assert_has(&terminal.question(), &parts);
    assert_eq!(data(cluster, "web")["size"], "6");

    terminal.answer("y");
    let (has_succeeded, said) = terminal.end();
    assert!(has_succeeded, "{said}");
    assert_eq!(data(cluster, "web")["size"], "5");
    assert_eq!(data(cluster, "frozen")["k"], "old");
}

#[test]
#[ignore = "long"]
fn full_a_confirmed_undo_restarts_a_crashing_workload_under_an_autoscaler() {
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &["--servers=1"],
    });
    image::provide(&cluster, "v1");
    cluster.up();
    write(
        &cluster,
        "ann",
        "create configmap mode --from-literal=MODE=good",
    );
    let script = "if [ $MODE = good ]; then exec sleep 3600; fi; sleep 3; exit 1";
    let container = json!({"name": "c", "image": image::reference("v1"), "command": ["sh", "-c", script], "envFrom": [{"configMapRef": {"name": "mode"}}]});
    let labels = json!({"app": "web"});
    let template = json!({"metadata": {"labels": labels}, "spec": {"terminationGracePeriodSeconds": 1, "containers": [container]}});
    let spec = json!({"selector": {"matchLabels": labels}, "template": template});
    cluster.apply(&json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}).to_string());
    cluster.kubectl(&["autoscale", "deployment/web", "--min=1", "--max=5"]);
    cluster.kubectl(&["rollout", "status", "deployment/web", "--timeout=90s"]);

    let label = json!({"metadata": {"labels": {"tier": "wrong"}}});
    let mistakes = [
        set(&cluster, "ann", "mode", json!({"MODE": "bad"})),
        write(&cluster, "ann", &format!("patch deployment web -p {label}")),
    ];
    cluster.kubectl(&["delete", "pods", "--all"]);
    let [first, second] = mistakes.map(|it| it.parse::<u64>().unwrap());
    let mut request = json!({"undo": {"revision": first, "revisions": [second]}, "restart": true, "dryRun": true});
    let send = |request: &Value| {
        let arguments = ["create", "--raw", "/reckon/v1/restore", "-f", "-"];
        let answer = cluster.kubectl_with(&arguments, &request.to_string());
        assert!(answer.status.success(), "{}", said_by(&answer));
        serde_json::from_slice::<Value>(&answer.stdout).unwrap()
    };
    request["confirmation"] = send(&request)["confirmation"].take();
    request["dryRun"] = json!(false);

    // While the user reads, the autoscaler adds pods, and one of them crashes and starts again.
    cluster.kubectl(&["patch", "hpa", "web", "-p", r#"{"spec":{"minReplicas":3}}"#]);
    wait::until("three pods and a restart", 90, || {
        let restarts = "-o=jsonpath={.items[*].status.containerStatuses[0].restartCount}";
        let counts = cluster.kubectl(&["get", "pods", restarts]);
        let is_ready = counts.split(' ').count() == 3 && counts.contains('1');
        is_ready.then_some(()).ok_or(counts)
    });

    let result = send(&request);
    assert!(request["confirmation"].is_string());
    assert_eq!(result["undone"], json!([first, second]));
    assert_eq!(result["exitCode"], 0, "{result}");
    assert_eq!(data(&cluster, "mode")["MODE"], "good");
    cluster.kubectl(&["rollout", "status", "deployment/web", "--timeout=120s"]);
    let web = cluster.kubectl_json(&["get", "deployment", "web"]);
    assert!(web["metadata"]["labels"]["tier"].is_null(), "{web}");
    assert_eq!(web["status"]["readyReplicas"], 3, "{web}");
    cluster.stop();
}
