//! The plugins that hold a pod to its node and to its service account.

use super::*;
use kinds::kind::Subresource;
use kinds::testing::{patched, yaml};

/// A pod's fields with this patch of its spec.
fn spec(patch: &str) -> String {
    json!({"spec": patched(&pod("p")["spec"], patch)}).to_string()
}

/// The refusal of an update of the pod `p` through a subresource; empty if it is admitted.
fn update(cluster: &Cluster, part: Subresource, patch: &str) -> String {
    let changed = patched(&cluster.get("pods", "p"), &format!("{{spec: {patch}}}"));
    let write = Write {
        part: Some(part),
        ..write("pods", "p", Update(changed))
    };
    let refusal = cluster.prepare(cluster.overlay(), vec![write]).err();
    let refusal = refusal.map_or_default(|refusal| refusal.to_string());
    refusal.replace("pods \"p\" is forbidden: ", "")
}

#[test]
fn a_pod_gets_the_zone_and_region_of_its_node() {
    let mut cluster = Cluster::new(Origin::Controller);
    let topology = "topology.kubernetes.io/zone: a, topology.kubernetes.io/region: r";
    let node =
        format!("{{metadata: {{labels: {{{topology}, topology.kubernetes.io/rack: '1'}}}}}}");
    cluster.create("nodes", "zoned", &node).unwrap();
    cluster.create("nodes", "plain", "{}").unwrap();
    for (node, labels) in [
        ("zoned", yaml(&format!("{{{topology}}}"))),
        ("plain", Value::Null),
        ("gone", Value::Null),
    ] {
        let placed = format!("{{nodeName: {node}}}");
        let created = cluster.create("pods", node, &spec(&placed)).unwrap();
        assert_eq!(created["metadata"]["labels"], labels);
        let name = format!("bound-{node}");
        cluster.create("pods", &name, &spec("{}")).unwrap();
        let bound = patched(&cluster.get("pods", &name), &format!("{{spec: {placed}}}"));
        cluster.submit("pods", &name, Bind(bound)).unwrap();
        assert_eq!(cluster.get("pods", &name)["metadata"]["labels"], labels);
    }
}

#[test]
fn a_resize_must_suit_the_node() {
    let cpu = |list: &str, amount: u8| {
        format!(
            "{{{list}: [{{name: {}, image: app, resources: {{requests: {{cpu: '{amount}'}}}}}}]}}",
            &list[..4]
        )
    };
    let volume = |size: &str| {
        format!("{{volumes: [{{name: v, emptyDir: {{medium: Memory, sizeLimit: {size}}}}}]}}")
    };
    let feature = "InPlacePodVerticalScalingInitContainers";
    let declared = format!("{{status: {{declaredFeatures: [{feature}]}}}}");
    let undeclared =
        format!("pod update requires features {feature} which are not available on node \"n\"");
    #[rustfmt::skip]
    let rows = [
        ("{}", cpu("containers", 2), ""),
        ("{}", cpu("containers", 3), "node didn't have enough allocatable resources: cpu, requested: 3000, allocatable: 2000"),
        ("{metadata: {labels: {kubernetes.io/os: windows}}}", cpu("containers", 2), "pod resize is only supported on linux nodes, node \"n\" is \"windows\""),
        ("{metadata: {name: other}}", cpu("containers", 2), "node \"n\" not found"),
        ("{}", cpu("initContainers", 2), &undeclared),
        (&declared, cpu("initContainers", 2), ""),
        (&declared, volume("2Mi"), "pod update requires features InPlacePodVerticalScalingMemoryBackedVolumes which are not available on node \"n\""),
        ("{status: {declaredFeatures: [InPlacePodVerticalScalingMemoryBackedVolumes]}}", volume("2Mi"), ""),
    ];
    for (node, resize, expected) in rows {
        let mut cluster = Cluster::new(Origin::Client);
        let node = patched(
            &yaml("{metadata: {name: 'n'}, status: {allocatable: {cpu: '2'}}}"),
            node,
        );
        cluster.store(
            Key::node_object(node["metadata"]["name"].as_str().unwrap()),
            &node,
        );
        let pod = patched(&yaml(&cpu("containers", 1)), &cpu("initContainers", 1));
        let pod = patched(&pod, &volume("1Mi"));
        let pod =
            json!({"spec": patched(&pod, "{nodeName: 'n', automountServiceAccountToken: false}")});
        cluster.create("pods", "p", &pod.to_string()).unwrap();
        assert_eq!(
            update(&cluster, Subresource::Resize, &resize),
            expected,
            "{resize}"
        );
    }
}

#[test]
fn an_account_can_limit_its_pods_to_the_secrets_that_it_lists() {
    let container =
        |list: &str, fields: &str| format!("{{{list}: [{{name: c, image: i, {fields}}}]}}");
    let variable = "env: [{name: V, valueFrom: {secretKeyRef: {name: b, key: k}}}]";
    let refused = |place: &str| {
        format!(
            "{place} secret.secretName=\"b\" is not allowed because service account default does not reference that secret"
        )
    };
    let limited = |enforces: &str| {
        let mut cluster = Cluster::new(Origin::Client);
        let mut account = patched(
            &named("default"),
            "{secrets: [{name: a}], imagePullSecrets: [{name: a}]}",
        );
        account["metadata"]["annotations"] =
            json!({"kubernetes.io/enforce-mountable-secrets": enforces});
        cluster.store(key("serviceaccounts", "default"), &account);
        cluster
    };
    #[rustfmt::skip]
    let rows = [
        ("{volumes: [{name: v, secret: {secretName: b}}]}".to_owned(), refused("volume with")),
        (container("containers", variable), refused("container c with envVar V referencing")),
        (container("initContainers", "envFrom: [{secretRef: {name: b}}]"), refused("init container c with envFrom referencing")),
        ("{imagePullSecrets: [{name: a}, {name: b}]}".to_owned(),
            "imagePullSecrets[1].name=\"b\" is not allowed because service account default does not reference that imagePullSecret".to_owned()),
    ];
    for (patch, expected) in rows {
        let refusal = limited("true")
            .create("pods", "p", &spec(&patch))
            .unwrap_err();
        assert_eq!(refusal, format!("pods \"p\" is forbidden: {expected}"));
        limited("false").create("pods", "p", &spec(&patch)).unwrap();
    }
    let (mut cluster, listed) = (
        limited("true"),
        "{volumes: [{name: v, secret: {secretName: a}}]}",
    );
    cluster.create("pods", "p", &spec(listed)).unwrap();
    let debugger = container("ephemeralContainers", variable);
    assert_eq!(
        update(&cluster, Subresource::EphemeralContainers, &debugger),
        refused("ephemeral container c with envVar V referencing")
    );
}
