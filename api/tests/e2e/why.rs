//! `reckon why` and `reckon effects` after changes made with kubectl. `node_lost` has the chain of an eviction.

use serde_json::{Value, json};

use crate::audit::{has_row, run};
use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::wait;

const NODES: &str = r#"
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Node, metadata: {name: large}, status: {allocatable: {cpu: "8", memory: 8Gi, pods: "9"}, READY}}
- {apiVersion: v1, kind: Node, metadata: {name: small}, status: {allocatable: {cpu: "2", memory: 8Gi, pods: "9"}, READY}}
- {apiVersion: v1, kind: Node, metadata: {name: cordoned}, spec: {unschedulable: true}, status: {READY}}
"#;

#[test]
#[ignore = "system"]
fn why_explains_the_present_and_effects_go_forwards() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--servers=1", "--history-retention=10revisions"],
    });
    run(&cluster, "hold everything --at 1");
    cluster.apply(&NODES.replace("READY", r#"conditions: [{type: Ready, status: "True"}]"#));
    let round = check_scores(&cluster);
    check_waiting(&cluster);
    check_effects_and_deletion(&cluster);
    check_pruned(&cluster, round);
    cluster.stop();
}

fn kubectl(cluster: &Cluster, line: &str) -> String {
    cluster.kubectl(&line.split(' ').collect::<Vec<_>>())
}

fn create_pod(cluster: &Cluster, name: &str, cpu: &str, spec: &str) {
    cluster.apply(&format!(
        "---\n{{apiVersion: v1, kind: Pod, metadata: {{name: {name}}}, \
         spec: {{containers: [{{name: main, image: web, resources: {{requests: {{cpu: '{cpu}'}}}}}}], {spec}}}}}"
    ));
}

/// Waits until the command's output has all these rows.
pub fn shows(cluster: &Cluster, command: &str, rows: &[&str]) -> String {
    wait::until(&format!("'{command}' to show {rows:?}"), 30, || {
        let text = run(cluster, command);
        if rows.iter().all(|row| has_row(&text, row)) {
            Ok(text)
        } else {
            Err(text)
        }
    })
}

/// Returns the revision of the bind's round.
fn check_scores(cluster: &Cluster) -> u64 {
    create_pod(cluster, "bound", "1", "");
    let rows = [
        "Bound to large in revision|by reconciler default-scheduler",
        "2 of 3 nodes fit",
        "NodeUnschedulable|cordoned",
        "NODE|TOTAL|TaintToleration ×3|NodeResourcesFit ×1",
        "Waiting (NotStarted, agent large)",
        "Created:",
    ];
    shows(cluster, "why pod/bound", &rows);
    // The scores are those of the round, whatever has become of the nodes since.
    kubectl(cluster, "cordon large");
    let mut answer = cluster.reckon_json(&["why", "pod/bound"]);
    kubectl(cluster, "uncordon large");
    let state = answer.as_object_mut().unwrap().remove("state").unwrap();
    let candidates = state["scheduling"]["trace"]["candidates"].as_array();
    let fit = |one: &Value| json!([one["node"], one["scores"]["NodeResourcesFit"]]);
    // The mean of the free shares of cpu (87% and 50%) and of memory (97%).
    let expected = [json!(["large", 92]), json!(["small", 73])];
    assert_eq!(
        Vec::from_iter(candidates.unwrap().iter().map(fit)),
        expected
    );
    let diagnosis = answer.as_object_mut().unwrap().remove("diagnosis");
    assert!(diagnosis.is_some_and(|found| found["causes"].is_array()));
    let namespace = answer.as_object_mut().unwrap().remove("namespace");
    assert_eq!(namespace, Some(json!("default")));
    let released = cluster
        .api(1)
        .get("/reckon/v1/why?resource=pods&name=bound");
    assert_eq!(answer, released.body);
    state["scheduling"]["bind"]["cause"]["round"]
        .as_u64()
        .unwrap()
}

fn check_waiting(cluster: &Cluster) {
    create_pod(cluster, "huge", "20", "");
    create_pod(cluster, "gated", "1", "schedulingGates: [{name: quota}]");
    create_pod(cluster, "foreign", "1", "schedulerName: other");
    create_pod(cluster, "placed", "1", "nodeName: small");
    let status = r#"{"status":{"containerStatuses":[{"name":"main","image":"web","state":{"waiting":{"reason":"ErrImagePull","message":"a\u001b[2K"}}}]}}"#;
    kubectl(
        cluster,
        &format!("patch pod placed --subresource=status -p {status}"),
    );
    cluster.apply(
        "apiVersion: v1\nkind: Secret\nmetadata: {name: kept, finalizers: [example.com/keep]}",
    );
    kubectl(cluster, "delete secret kept --wait=false");
    for (object, rows) in [
        (
            "pod/huge",
            &[
                "Waiting (Unschedulable, reconciler default-scheduler): 0/3 nodes",
                "NodeResourcesFit|Insufficient cpu|large, small",
                "NodeUnschedulable|cordoned",
            ][..],
        ),
        ("pod/gated", &["Waiting (Gated|quota"]),
        ("pod/foreign", &["Waiting (OtherScheduler)|other"]),
        (
            "pod/placed",
            &[
                r"Waiting (ErrImagePull, agent small): container main: a\x1b[2K",
                "No scores, because the scheduler did not choose the node",
            ],
        ),
        (
            "secret/kept",
            &[
                "Being deleted by admin by kubectl:",
                "Waiting (Finalizers|example.com/keep",
            ],
        ),
    ] {
        shows(cluster, &format!("why {object}"), rows);
    }
}

fn check_effects_and_deletion(cluster: &Cluster) {
    let create =
        "create deployment web --image=web --replicas=2 -o jsonpath={.metadata.resourceVersion}";
    let created = kubectl(cluster, create);
    kubectl(cluster, "create configmap unrelated");
    let symptom = "0 of 2 pods are available";
    let text = shows(cluster, "why deployment/web", &[symptom]);
    assert!(!text.contains("Waiting (Pods"), "{text}");
    let answer = cluster.reckon_json(&["why", "deployment/web"]);
    assert_eq!(answer["state"]["waiting"][0]["message"], symptom);

    let rows = [
        "admin by kubectl: Create (created apps/deployments/default/web)",
        "─ |deployment-controller|created apps/replicasets/default/web-",
        "─ |replicaset-controller|created pods/default/web-",
        "─ |default-scheduler: Bind to",
    ];
    let text = shows(cluster, &format!("effects {created}"), &rows);
    assert!(
        !text.contains("unrelated") && !text.contains("Cut"),
        "{text}"
    );

    // The path from a bind up to the root is the chain that `why` gives.
    let effects = cluster.reckon_json(&["effects", &created]);
    let items = effects["items"].as_array().unwrap();
    let bind = items.iter().find(|item| item["intent"] == "Bind").unwrap();
    let parent = |item: &&Value| items.iter().find(|one| one["revision"] == item["parent"]);
    let path = std::iter::successors(Some(bind), parent).map(|item| &item["revision"]);
    let pod = format!(
        "pod/{}",
        bind["changes"][0]["key"]["name"].as_str().unwrap()
    );
    let why = cluster.reckon_json(&["why", &pod, "--revision", &bind["revision"].to_string()]);
    let chain = why["chain"].as_array().unwrap().iter();
    assert!(
        path.eq(chain.map(|link| &link["revision"])),
        "{effects}\n{why}"
    );
    assert_eq!((&bind["depth"], &effects["cut"]), (&json!(3), &Value::Null));

    let cut = run(cluster, &format!("effects {created} --limit 2"));
    assert!(
        cut.matches("─ ").count() == 2 && cut.contains("Cut after 2 effects"),
        "{cut}"
    );
    for (arguments, message) in [
        (&["effects", "99999"][..], "is in the future"),
        (&["effects", "0"], "starts at 1"),
        (&["effects", "1", "--limit=10001"], "between 1 and 10000"),
    ] {
        let output = cluster.reckon(arguments);
        let said = said_by(&output);
        assert!(!output.status.success() && said.contains(message), "{said}");
    }

    kubectl(
        cluster,
        "--as=bob --as-group=system:masters delete deployment web",
    );
    let rows = [
        "Being deleted by reconciler|after a request by admin as bob by kubectl:",
        "Garbage-collect dependents of Deployment/web|apps/replicasets/default/web-",
        "Delete (Background)|apps/deployments/default/web",
        "Waiting (Terminating, agent",
    ];
    shows(cluster, &format!("why {pod}"), &rows);
    shows(
        cluster,
        "why deployment/web",
        &["Deleted by admin as bob by kubectl:"],
    );
}

/// The bind's round is the oldest event that is left, so the state that it read is gone.
fn check_pruned(cluster: &Cluster, round: u64) {
    run(cluster, &format!("hold bind --at {round}"));
    run(cluster, "hold everything --release");
    let rows = [
        "Bound to large",
        "2 of 3 nodes fit",
        "No scores, because the history of that decision has been pruned",
    ];
    shows(cluster, "why pod/bound", &rows);
    let said = said_by(&cluster.reckon(&["effects", "1"]));
    assert!(said.contains("(Expired)"), "{said}");
}
