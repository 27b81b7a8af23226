//! `reckon apply`: a directory becomes one event, or nothing does and every error is reported.

use std::fs;

use crate::harness::cluster::{Cluster, said_by};

/// Everything comes before what it depends on.
const APP: &str = "\
{apiVersion: example.com/v1, kind: Widget, metadata: {name: w}, spec: {size: 1}}
--- # a comment
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: c}]}}
- {apiVersion: v1, kind: Service, metadata: {name: a}, spec: {ports: [{port: 80}]}}
- {apiVersion: v1, kind: Service, metadata: {name: b}, spec: {ports: [{port: 80}]}}
---
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: m}, data: {k: first}}
";
const BASE: &str = "\
{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {team: a}}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {size: {type: integer, minimum: 1}}}}}}
";
const BAD: &str = "\
{apiVersion: example.com/v1, kind: Widget, metadata: {name: tiny}, spec: {size: 0}}
---
{apiVersion: v1, kind: Gadget, metadata: {name: g}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: m}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: lost, namespace: nowhere}}
---
a: [
";

#[test]
#[ignore = "system"]
fn a_directory_is_applied_as_one_event_or_not_at_all() {
    let cluster = Cluster::one_server();
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| fs::write(directory.path().join(name), text).unwrap();
    fs::create_dir(directory.path().join("base")).unwrap();
    write("app.yaml", APP);
    write("base/base.yml", BASE);
    write("bad.yaml", BAD);
    write("README.md", "not a manifest");
    let apply = [
        "apply",
        "-n",
        "shop",
        "-R",
        "-f",
        directory.path().to_str().unwrap(),
    ];
    let has_namespace = || cluster.api(1).get("/api/v1/namespaces/shop").code == 200;

    let refused = cluster.reckon(&apply);
    let said = said_by(&refused);
    assert!(!refused.status.success() && !has_namespace(), "{said}");
    for (line, cause) in [
        (1, "spec.size"),
        (3, "no matches for kind"),
        (5, "already defined at"),
        (7, "nowhere"),
        (9, "yaml: line 1"),
    ] {
        let found = said
            .lines()
            .find(|own| own.contains(&format!("bad.yaml:{line}: ")));
        assert!(
            found.is_some_and(|found| found.contains(cause)),
            "{line}: {said}"
        );
    }

    write("bad.yaml", "");
    let dry = cluster.reckon_json(&[&apply[..], &["--dry-run"]].concat());
    assert!(dry["revision"].is_null() && !has_namespace(), "{dry}");
    let revision = cluster.reckon_json(&apply)["revision"].as_u64().unwrap();
    let changes = cluster.api(1).get("/reckon/v1/changes?user=admin").body;
    let changes = changes["items"].as_array().unwrap();
    assert!(changes.len() >= 7, "{changes:?}");
    assert!(
        changes.iter().all(|change| change["revision"] == revision),
        "{changes:?}"
    );
    cluster.kubectl(&[
        "wait",
        "--for=condition=Established",
        "crd/widgets.example.com",
    ]);
    cluster.kubectl(&["get", "-n", "shop", "widget/w", "pod/p"]);
    let address = |name| {
        cluster.kubectl_json(&["get", "-n", "shop", "service", name])["spec"]["clusterIP"].clone()
    };
    assert_ne!(address("a"), address("b"));
    assert!(said_by(&cluster.reckon(&apply)).contains("Nothing changed."));

    // One conflict keeps the other change from being made too.
    cluster.kubectl(&[
        "patch",
        "-n",
        "shop",
        "configmap/m",
        "-p",
        r#"{"data":{"k":"edited"}}"#,
    ]);
    write("app.yaml", &APP.replace("size: 1", "size: 2"));
    let size = || cluster.kubectl_json(&["get", "-n", "shop", "widget/w"])["spec"]["size"].clone();
    assert!(said_by(&cluster.reckon(&apply)).contains("conflict with \"kubectl-patch\""));
    assert_eq!(size(), 1);
    let forced = said_by(&cluster.reckon(&[&apply[..], &["--force-conflicts"]].concat()));
    assert!(
        forced.contains("configmap/m configured") && forced.contains("service/a unchanged"),
        "{forced}"
    );
    assert_eq!(size(), 2);
}
