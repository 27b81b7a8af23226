//! Admission policies and Pod Security's configuration on a whole server: for clients, controllers and restores.

use crate::harness::{MAPS, Place, Server, Setup, config, map, server, server_with};
use crate::history::restore::{items, newest, put, restore};
use raft_storage::FileDirectory;
use seams::{MemoryHub, Seams, SystemClock, SystemEntropy, ThreadRuntime};
use serde_json::{Value, json};
use server::server::Parts;
use std::sync::Arc;
use std::time::Duration;

const API: &str = "/apis/admissionregistration.k8s.io/v1";
const PODS: &str = "/api/v1/namespaces/default/pods";
const REPLICA_SETS: &str = "/apis/apps/v1/namespaces/default/replicasets";

/// Creates a policy for new objects of a core resource, and a binding of the same name. `phase`: `validating` or `mutating`.
async fn install(
    server: &Server,
    phase: &str,
    name: &str,
    resource: &str,
    mut spec: Value,
    mut binding: Value,
) {
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": [resource]});
    spec["matchConstraints"] = json!({"resourceRules": [rule]});
    binding["policyName"] = json!(name);
    for (plural, spec) in [("policies", spec), ("policybindings", binding)] {
        let object = json!({"metadata": {"name": name}, "spec": spec});
        put(server, &format!("{API}/{phase}admission{plural}"), object).await;
    }
}

async fn deny_unless(server: &Server, name: &str, resource: &str, expression: &str) {
    let spec = json!({"validations": [{"expression": expression}]});
    let binding = json!({"validationActions": ["Deny"]});
    install(server, "validating", name, resource, spec, binding).await;
}

/// Waits until the object at `path` has a value at the JSON pointer.
async fn eventually(server: &Server, path: &str, pointer: &str) -> Value {
    for _ in 0..400 {
        if let Some(found) = server.get(path).await.1.pointer(pointer) {
            return found.clone();
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("{path} has no {pointer}: {:?}", server.get(path).await);
}

fn pod(name: &str, image: &str) -> Value {
    let spec = json!({"schedulerName": "another", "containers": [{"name": "c", "image": image}]});
    json!({"metadata": {"name": name, "labels": {"app": name}}, "spec": spec})
}

fn replica_set(name: &str, image: &str) -> Value {
    let spec = json!({"selector": {"matchLabels": {"app": name}}, "template": pod(name, image)});
    json!({"metadata": {"name": name}, "spec": spec})
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_mutate_and_refuse_the_pods_of_a_controller() {
    let server = server().await;
    let mutation = |expression: &str| {
        let mutation = json!({"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": expression}});
        json!({"reinvocationPolicy": "IfNeeded", "mutations": [mutation]})
    };
    // The first sees the second's container only when it is reinvoked.
    let count = "Object{metadata: Object.metadata{labels: {'containers': string(object.spec.containers.size())}}}";
    let sidecar = "Object{spec: Object.spec{containers: [Object.spec.containers{name: 'proxy', image: 'proxy:1'}]}}";
    install(
        &server,
        "mutating",
        "count",
        "pods",
        mutation(count),
        json!({}),
    )
    .await;
    install(
        &server,
        "mutating",
        "sidecar",
        "pods",
        mutation(sidecar),
        json!({}),
    )
    .await;
    let tagged = "object.spec.containers.all(c, c.image.contains(':')) && request.userInfo.username.endsWith(':replicaset-controller')";
    deny_unless(&server, "tagged", "pods", tagged).await;

    put(&server, REPLICA_SETS, replica_set("good", "web:1")).await;
    let made = eventually(&server, PODS, "/items/0").await;
    assert_eq!(made["metadata"]["labels"]["containers"], "2");
    let proxy = &made["spec"]["containers"][1];
    assert_eq!(proxy["imagePullPolicy"], "IfNotPresent");
    assert!(
        proxy["volumeMounts"][0].is_object(),
        "the plugins ran again: {proxy}"
    );
    let (_, why) = server
        .get(&format!(
            "/reckon/v1/why?resource=pods&namespace=default&name={}",
            made["metadata"]["name"].as_str().unwrap()
        ))
        .await;
    assert!(why.to_string().contains(r#""binding":"sidecar""#), "{why}");

    put(&server, REPLICA_SETS, replica_set("bad", "web")).await;
    let path = format!("{REPLICA_SETS}/bad");
    let failure = eventually(&server, &path, "/status/conditions/0/message").await;
    let denial = "ValidatingAdmissionPolicy 'tagged' with binding 'tagged' denied request";
    assert!(failure.as_str().unwrap().contains(denial), "{failure}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_has_custom_params_an_authorizer_and_a_status_and_binds_a_restore() {
    let server = server().await;
    put(&server, MAPS, map("old", "1")).await;
    let at = newest(&server).await;
    assert_eq!(
        server
            .json("DELETE", &format!("{MAPS}/old"), json!({}))
            .await
            .0,
        200
    );

    let schema = json!({"type": "object", "properties": {"name": {"type": "string"}}});
    let definition = json!({"metadata": {"name": "bans.example.com"}, "spec": {
        "group": "example.com", "scope": "Cluster", "names": {"kind": "Ban", "plural": "bans"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}],
    }});
    put(
        &server,
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
        definition,
    )
    .await;
    let bans = "/apis/example.com/v1/bans";
    eventually(&server, bans, "/items").await;
    let ban = json!({"apiVersion": "example.com/v1", "kind": "Ban", "metadata": {"name": "a"}, "name": "old"});
    put(&server, bans, ban).await;
    let spec = json!({"paramKind": {"apiVersion": "example.com/v1", "kind": "Ban"}, "validations": [
        {"expression": "object.metadata.name != params.name", "message": "banned"},
        {"expression": "authorizer.requestResource.check('delete').allowed() && !authorizer.serviceAccount('default', 'default').group('').resource('secrets').check('get').allowed()"},
        {"expression": "!has(params.nmae)"},
    ]});
    let binding = json!({"validationActions": ["Deny"], "paramRef": {"selector": {}, "parameterNotFoundAction": "Deny"}});
    install(&server, "validating", "bans", "configmaps", spec, binding).await;

    put(&server, MAPS, map("new", "1")).await;
    let (code, refusal) = server.json("POST", MAPS, map("old", "1")).await;
    let denial = "with binding 'bans' denied request: banned";
    assert!(
        code == 422 && refusal.to_string().contains(denial),
        "{refusal}"
    );
    let request = json!({"at": at.to_string(), "namespace": "default", "resource": "configmaps", "name": "old"});
    let done = restore(&server, request).await;
    assert!(
        items(&done).is_empty() && done["left"].to_string().contains(denial),
        "{done}"
    );

    let path = format!("{API}/validatingadmissionpolicies/bans");
    let warning = eventually(&server, &path, "/status/typeChecking/expressionWarnings/0").await;
    assert_eq!(warning["fieldRef"], "spec.validations[2].expression");
    assert!(
        warning["warning"]
            .as_str()
            .unwrap()
            .contains("undefined field 'nmae'")
    );
    assert_eq!(server.get(&path).await.1["status"]["observedGeneration"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_cannot_evict_the_pod_of_another() {
    let server = server().await;
    for node in ["n1", "n2"] {
        let mut pod = pod(node, "web:1");
        pod["spec"]["nodeName"] = json!(node);
        put(
            &server,
            "/api/v1/nodes",
            json!({"metadata": {"name": node}}),
        )
        .await;
        put(&server, PODS, pod).await;
    }
    for (name, expected) in [("n2", 403), ("n1", 201)] {
        let eviction =
            json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}});
        let (node, path) = (
            Some(("system:node:n1", "system:nodes")),
            format!("{PODS}/{name}/eviction"),
        );
        let (code, answer) = server.post_as(node, &path, eviction).await;
        assert_eq!(code, expected, "{answer}");
        assert_eq!(
            answer.to_string().contains("can only evict pods"),
            code == 403,
            "{answer}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_gives_pod_security_its_defaults_and_exemptions() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("admission.yaml");
    let admission = "{apiVersion: apiserver.config.k8s.io/v1, kind: AdmissionConfiguration, plugins: [{name: PodSecurity, path: pods.yaml}]}";
    let pods =
        "{apiVersion: pod-security.admission.config.k8s.io/v1, kind: PodSecurityConfiguration,
        defaults: {enforce: restricted}, exemptions: {namespaces: [kube-system]}}";
    std::fs::write(&file, admission).unwrap();
    std::fs::write(directory.path().join("pods.yaml"), pods).unwrap();
    let setup = Setup {
        flags: vec![format!(
            "--admission-control-config-file={}",
            file.display()
        )],
        ..Setup::default()
    };
    let server = server_with(setup).await;
    let (code, refusal) = server.json("POST", PODS, pod("p", "web:1")).await;
    assert!(
        code == 403 && refusal.to_string().contains("restricted:latest"),
        "{refusal}"
    );
    put(
        &server,
        "/api/v1/namespaces/kube-system/pods",
        pod("p", "web:1"),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_admission_file_stops_the_start() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("admission.yaml");
    let mut place = Place::first("server-1", &["server-1"], &Default::default());
    place.setup.flags = vec![format!(
        "--admission-control-config-file={}",
        file.display()
    )];
    let data = tempfile::tempdir().unwrap();
    let config = config(place, data.path());
    for (plugin, expected) in [
        (
            "{name: EventRateLimit}",
            "plugins[0].name: only PodSecurity, MutatingAdmissionWebhook, ValidatingAdmissionWebhook can be configured",
        ),
        ("{name: PodSecurity, path: none.yaml}", "plugins[0].path: "),
        (
            "{name: PodSecurity, configuration: {kind: Other}}",
            "plugins[0].configuration: expected apiVersion",
        ),
        ("{name: PodSecurity, config: {}}", "unknown field `config`"),
    ] {
        let header = "apiVersion: apiserver.config.k8s.io/v1, kind: AdmissionConfiguration";
        std::fs::write(&file, format!("{{{header}, plugins: [{plugin}]}}")).unwrap();
        let seams = Seams {
            directory: Arc::new(FileDirectory::open(data.path()).unwrap()),
            network: MemoryHub::default().plug("server-1"),
            clock: Arc::new(SystemClock),
            runtime: Arc::new(ThreadRuntime),
            entropy: Arc::new(SystemEntropy),
        };
        let started = Parts::start(&config, seams, String::new(), Default::default(), None).await;
        let error = started.err().unwrap().to_string();
        assert!(
            error.contains(&format!("{}: {expected}", file.display())),
            "{error}"
        );
    }
}
