//! A CustomResourceDefinition's life as a user sees it: served by every server, kept through kill -9, deleted, read in the past, restored.

pub mod conversion;
mod webhook_server;

use http::Method;
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::wait;

const CRD: &str = "crd/widgets.example.com";
const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const WIDGETS: &str = "/apis/example.com/v1/namespaces/shop/widgets";
pub const DEFINITION: &str = r#"
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget, shortNames: [wg]}
  versions:
  - name: v1
    served: true
    storage: true
    additionalPrinterColumns: [{name: Size, type: integer, jsonPath: .spec.size}]
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              size: {type: integer, description: The number of parts.}
"#;

fn widget(namespace: &str, name: &str, size: u32) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": name, "namespace": namespace}, "spec": {"size": size}})
}

fn revision(cluster: &Cluster) -> String {
    let list = cluster.api(1).get("/api/v1/namespaces").body;
    list["metadata"]["resourceVersion"]
        .as_str()
        .unwrap()
        .to_owned()
}

fn words(text: &str) -> Vec<&str> {
    text.split_whitespace().collect()
}

fn kubectl(cluster: &Cluster, line: &str) -> String {
    cluster.kubectl(&words(line))
}

/// All that a command of reckon printed. It must end as `succeeds` says.
fn reckon(cluster: &Cluster, line: &str, succeeds: bool) -> String {
    let output = cluster.reckon(&words(line));
    assert_eq!(
        output.status.success(),
        succeeds,
        "{line}: {}",
        said_by(&output)
    );
    said_by(&output)
}

fn refusal(cluster: &Cluster, manifest: &str) -> String {
    let output = cluster.kubectl_with(&["create", "-f", "-"], manifest);
    assert!(!output.status.success(), "{manifest}");
    said_by(&output)
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in {text}");
}

fn wait_for_code(cluster: &Cluster, path: &str, code: u16) {
    let api = cluster.api(1);
    wait::until(path, 30, || match api.get(path) {
        answer if answer.code == code => Ok(()),
        answer => Err(answer),
    });
}

fn assert_widgets_are_back(cluster: &Cluster) {
    kubectl(cluster, &format!("wait --for=condition=Established {CRD}"));
    let table = kubectl(cluster, "get widgets -n shop");
    assert_eq!(words(&table), ["NAME", "SIZE", "a", "2", "held", "3"]);
    let owner = kubectl(
        cluster,
        "get configmap/owned -n shop -o jsonpath={.metadata.ownerReferences[0].uid}",
    );
    assert_eq!(
        owner,
        kubectl(cluster, "get widget/a -n shop -o jsonpath={.metadata.uid}")
    );
}

#[test]
#[ignore = "system"]
fn a_definition_is_served_deleted_and_restored() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--servers", "3"],
    });
    kubectl(&cluster, "create namespace shop");
    let before = revision(&cluster);
    define(&cluster);
    let first = use_widgets(&cluster);
    change_the_schema(&cluster);
    delete_a_namespace(&cluster);
    let full = revision(&cluster);

    cluster.kill_9(&["server-1", "server-2", "server-3"]);
    cluster.wait_until_back();
    for server in 1..=3 {
        cluster.wait_until_serving(server);
        assert_eq!(cluster.api(server).get(&format!("{WIDGETS}/a")).code, 200);
    }
    delete_the_definition(&cluster);
    read_the_past(&cluster, &before, &first, &full);
    restore(&cluster, &before, &full);
    let replayed = reckon(&cluster, "replay --controller crd-controller", true);
    assert_contains(&replayed, "not comparable: 0");

    let folder = tempfile::tempdir().unwrap();
    let backup = format!("file://{}", folder.path().display());
    reckon(&cluster, &format!("backup create --to {backup}"), true);
    for source in [String::new(), format!("--backup {backup}")] {
        let line = format!("replay {source} --break-on wg/held -n shop");
        let stop = "Stopped at the breakpoint example.com/widgets/shop/held";
        assert_contains(&reckon(&cluster, &line, true), stop);
    }
    cluster.stop();
    std::fs::remove_dir_all(cluster.path("")).unwrap();
    let directory = cluster.path("server-1");
    let line = format!(
        "recover --without-nodes --backup {backup} --at {full} --data-dir {}",
        directory.display()
    );
    reckon(&cluster, &line, true);
    cluster.set("--servers", "1");
    cluster.up();
    assert_widgets_are_back(&cluster);
}

fn define(cluster: &Cluster) {
    let servers = [1, 2, 3].map(|server| cluster.api(server));
    assert_eq!(servers[2].get(WIDGETS).code, 404);
    cluster.apply(DEFINITION);
    kubectl(cluster, &format!("wait --for=condition=Established {CRD}"));
    for api in &servers {
        for path in [
            WIDGETS,
            "/apis/example.com/v1",
            "/openapi/v3/apis/example.com/v1",
        ] {
            assert_eq!(api.get(path).code, 200, "{path}");
        }
    }
    assert_contains(
        &kubectl(cluster, "explain widgets.spec.size"),
        "The number of parts.",
    );

    let shadow = DEFINITION
        .replace("widgets", "leases")
        .replace("example.com", "coordination.k8s.io");
    let shadow = shadow.replace(
        "metadata: {",
        "metadata: {annotations: {api-approved.kubernetes.io: unapproved}, ",
    );
    assert_contains(
        &refusal(cluster, &shadow),
        "already in use by the built-in resource leases.coordination.k8s.io",
    );
}

/// Returns the revision at which the widget `a` had its first size.
fn use_widgets(cluster: &Cluster) -> String {
    let apply = |object: Value| {
        let output = cluster.kubectl_with(&words("apply --server-side -f -"), &object.to_string());
        assert!(output.status.success(), "{}", said_by(&output));
    };
    apply(widget("shop", "a", 1));
    let first = revision(cluster);
    apply(widget("shop", "a", 2));
    let mut held = widget("shop", "held", 3);
    held["metadata"]["finalizers"] = json!(["example.com/hold"]);
    apply(held);
    let uid = kubectl(cluster, "get wg/a -n shop -o jsonpath={.metadata.uid}");
    let owner = json!({"apiVersion": "example.com/v1", "kind": "Widget", "name": "a", "uid": uid});
    let metadata = json!({"name": "owned", "namespace": "shop", "ownerReferences": [owner]});
    apply(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}));
    assert_widgets_are_back(cluster);
    first
}

/// A watch outlasts a change of the definition's labels, and ends with one of its schema. Stored objects get the new default.
fn change_the_schema(cluster: &Cluster) {
    let (api, from) = (cluster.api(2), revision(cluster));
    let watching = std::thread::spawn(move || {
        let path = format!("{WIDGETS}?watch=1&resourceVersion={from}");
        api.send(Method::GET, &path, "", Vec::new(), 60).unwrap()
    });
    wait::until("the watch to be open", 30, || {
        match cluster.api(2).metric("reckon_api_watches") {
            1.0.. => Ok(()),
            open => Err(open),
        }
    });
    kubectl(cluster, &format!("label {CRD} a=b"));
    kubectl(cluster, "label wg/a -n shop seen=yes");
    assert!(!watching.is_finished());
    cluster.apply(&format!(
        "{DEFINITION}              color: {{type: string, default: red}}\n    selectableFields: [{{jsonPath: .spec.color}}]"
    ));
    assert_eq!(
        watching.join().unwrap().body["object"]["metadata"]["labels"]["seen"],
        "yes"
    );
    assert_eq!(
        cluster.api(3).get(&format!("{WIDGETS}/a")).body["spec"]["color"],
        "red"
    );
    let selected = kubectl(
        cluster,
        "get widgets -n shop --field-selector spec.color=red -o name",
    );
    assert_eq!(selected.lines().count(), 2, "{selected}");
}

fn delete_a_namespace(cluster: &Cluster) {
    kubectl(cluster, "create namespace brief");
    cluster.apply(&widget("brief", "b", 1).to_string());
    kubectl(cluster, "delete namespace brief --timeout=30s");
    assert_eq!(kubectl(cluster, "get widgets -n brief -o name"), "");
}

fn delete_the_definition(cluster: &Cluster) {
    kubectl(cluster, &format!("delete {CRD} --wait=false"));
    wait_for_code(cluster, "/api/v1/namespaces/shop/configmaps/owned", 404);
    assert_eq!(
        kubectl(cluster, "get widgets -n shop -o name").trim(),
        "widget.example.com/held"
    );
    let late = refusal(cluster, &widget("shop", "late", 1).to_string());
    assert_contains(
        &late,
        "create not allowed while custom resource definition is terminating",
    );
    kubectl(
        cluster,
        r#"patch wg/held -n shop --type=merge -p {"metadata":{"finalizers":null}}"#,
    );
    wait_for_code(cluster, &format!("{DEFINITIONS}/widgets.example.com"), 404);
    for server in 1..=3 {
        assert_eq!(cluster.api(server).get(WIDGETS).code, 404);
    }
}

fn read_the_past(cluster: &Cluster, before: &str, first: &str, full: &str) {
    let server = format!("https://127.0.0.1:{}/at/{full}", cluster.port + 1);
    let table = kubectl(cluster, &format!("--server {server} get wg -n shop"));
    assert_eq!(words(&table), ["NAME", "SIZE", "a", "2", "held", "3"]);
    let api = cluster.api(3);
    assert_eq!(api.get(&format!("/at/{before}{WIDGETS}")).code, 404);
    // The default came with a later schema.
    assert_eq!(
        api.get(&format!("/at/{first}{WIDGETS}/a")).body["spec"],
        json!({"size": 1})
    );
    for (line, part) in [
        ("history wg/a -n shop".to_owned(), "spec.size"),
        ("history widgets -n shop".to_owned(), "held"),
        (
            format!("diff widget/a -n shop --since {first} --until {full}"),
            "size: 2",
        ),
        (format!("diff -n shop --since {full}"), "held"),
        (
            format!("blame widgets.example.com/a -n shop --at {full}"),
            "spec.size",
        ),
        ("why wg/a -n shop".to_owned(), "example.com/widgets/shop/a"),
    ] {
        assert_contains(&reckon(cluster, &line, true), part);
    }
}

fn restore(cluster: &Cluster, before: &str, full: &str) {
    let missing = "its CustomResourceDefinition widgets.example.com does not exist";
    for scope in ["-n shop", "wg/a -n shop"] {
        assert_contains(
            &reckon(cluster, &format!("restore {scope} --at {full}"), false),
            missing,
        );
    }
    assert_contains(
        &reckon(
            cluster,
            &format!("restore {CRD} --at {full} --dry-run"),
            true,
        ),
        "held",
    );
    assert_eq!(cluster.api(1).get(WIDGETS).code, 404);
    reckon(cluster, &format!("restore {CRD} --at {full}"), true);
    assert_widgets_are_back(cluster);

    kubectl(
        cluster,
        r#"patch wg/held -n shop --type=merge -p {"metadata":{"finalizers":null}}"#,
    );
    reckon(cluster, &format!("restore -A --at {before}"), true);
    wait_for_code(cluster, WIDGETS, 404);
    reckon(cluster, &format!("restore -A --at {full}"), true);
    assert_widgets_are_back(cluster);
}
