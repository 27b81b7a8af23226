//! The plugins that resolve priority, runtime, storage and ingress classes, and those that protect and resize claims.

use super::*;
use kinds::resources::scheduling::priorityclass::{RESOURCE as PRIORITY_CLASSES, SYSTEM_CLASSES};
use kinds::testing::{patched, yaml};

impl Cluster {
    /// Writes one object of any scope. Returns it as it was admitted, or the refusal's message.
    pub(super) fn submit(
        &mut self,
        resource: &str,
        name: &str,
        operation: Operation,
    ) -> Result<Value, String> {
        let mut write = write(resource, name, operation);
        if !write.kind.namespaced {
            write.key = Key::new(resource, "", name);
        }
        let mut transaction = Transaction::new(&self.env, self.overlay());
        let written = transaction
            .write(write)
            .map_err(|refusal| refusal.to_string())?;
        let prepared = transaction.finish();
        assert!(
            prepared.changes.is_empty()
                || self.apply(prepared.expectations, Command::Objects(prepared.changes))
        );
        Ok(written.object)
    }

    pub(super) fn create(
        &mut self,
        resource: &str,
        name: &str,
        fields: &str,
    ) -> Result<Value, String> {
        let mut object = patched(&json!({"metadata": {"name": name}}), fields);
        if Catalog::builtin().by_resource(resource).unwrap().namespaced {
            object["metadata"]["namespace"] = json!("default");
        }
        self.submit(resource, name, Create(object))
    }

    pub(super) fn delete(&mut self, resource: &str, name: &str) -> Result<Value, String> {
        self.submit(resource, name, Delete(DeleteOptions::default()))
    }

    pub(super) fn find(&self, resource: &str, name: &str) -> Option<Value> {
        let mut objects = self.state.view().list(resource, None);
        objects
            .find(|object| object.key.name == name)
            .map(|object| object.to_value())
    }

    /// Each row has fields of a new pod's spec, and either fields of the admitted spec or a part of the refusal.
    #[track_caller]
    fn check_pods(&mut self, rows: &[(&str, Result<&str, &str>)]) {
        for (fields, expected) in rows {
            let name = format!("p{}", self.state.view().position.index);
            let pod = patched(&pod(&name), &format!("{{spec: {fields}}}"));
            match (self.submit("pods", &name, Create(pod)), expected) {
                (Ok(pod), Ok(expected)) => {
                    assert_eq!(patched(&pod["spec"], expected), pod["spec"], "{fields}")
                }
                (Err(message), Err(part)) => assert!(message.contains(part), "{fields}: {message}"),
                (found, _) => panic!("{fields}: {found:?}"),
            }
        }
    }
}

#[test]
fn a_pod_gets_the_priority_of_its_class_or_of_the_default() {
    let mut cluster = Cluster::new(Origin::Client);
    cluster
        .create(
            PRIORITY_CLASSES,
            "batch",
            "{value: -5, preemptionPolicy: Never}",
        )
        .unwrap();
    cluster.check_pods(&[
        (
            "{}",
            Ok("{priority: 0, preemptionPolicy: PreemptLowerPriority, priorityClassName: null}"),
        ),
        (
            "{priorityClassName: system-node-critical}",
            Ok("{priority: 2000001000}"),
        ),
        (
            "{priorityClassName: batch}",
            Ok("{priority: -5, preemptionPolicy: Never}"),
        ),
        (
            "{priorityClassName: batch, priority: 1}",
            Err("priority (1) must not be provided"),
        ),
        (
            "{preemptionPolicy: Never}",
            Err("PreemptionPolicy (Never) must not be provided"),
        ),
        (
            "{priorityClassName: other}",
            Err("no PriorityClass with name other was found"),
        ),
    ]);
    cluster
        .create(PRIORITY_CLASSES, "usual", "{value: 7, globalDefault: true}")
        .unwrap();
    cluster.check_pods(&[("{}", Ok("{priority: 7, priorityClassName: usual}"))]);
    let refusal = cluster
        .create(PRIORITY_CLASSES, "second", "{globalDefault: true}")
        .unwrap_err();
    assert!(
        refusal.contains("usual is already marked as default"),
        "{refusal}"
    );
    cluster.delete(PRIORITY_CLASSES, "usual").unwrap();
    cluster.check_pods(&[("{}", Ok("{priority: 0}"))]);
    for class in SYSTEM_CLASSES {
        cluster
            .submit(PRIORITY_CLASSES, class.name, Create(class.to_object()))
            .unwrap();
        assert!(
            cluster
                .delete(PRIORITY_CLASSES, class.name)
                .unwrap_err()
                .contains("cannot be deleted")
        );
    }
}

#[test]
fn a_pod_gets_the_overhead_and_the_scheduling_of_its_runtime_class() {
    let mut cluster = Cluster::new(Origin::Client);
    let class = "{handler: h, overhead: {podFixed: {memory: 1Ki}}, scheduling: {nodeSelector: {vm: big}, tolerations: [{operator: Exists}]}}";
    cluster
        .create("node.k8s.io/runtimeclasses", "vm", class)
        .unwrap();
    cluster.check_pods(&[
        (
            "{runtimeClassName: vm, nodeSelector: {a: b}, tolerations: [{key: a}]}",
            Ok("{overhead: {memory: 1Ki}, nodeSelector: {a: b, vm: big}, tolerations: [{operator: Exists}]}"),
        ),
        ("{runtimeClassName: vm, overhead: {memory: '1024'}}", Ok("{nodeSelector: {vm: big}}")),
        ("{runtimeClassName: vm, overhead: {memory: 2Ki}}", Err("Overhead doesn't match")),
        ("{runtimeClassName: vm, nodeSelector: {vm: small}}", Err("conflict: runtimeClass.scheduling.nodeSelector[vm] = big")),
        ("{overhead: {memory: 1Ki}}", Err("without corresponding RuntimeClass")),
        ("{runtimeClassName: other}", Err("RuntimeClass \"other\" not found")),
    ]);
    cluster.env.origin = Origin::Restore;
    let restored = patched(
        &cluster.get(
            "pods",
            &cluster
                .state
                .view()
                .list("pods", None)
                .next()
                .unwrap()
                .key
                .name,
        ),
        "{metadata: {name: r}}",
    );
    cluster.delete("node.k8s.io/runtimeclasses", "vm").unwrap();
    cluster.submit("pods", "r", Create(restored)).unwrap();
}

const CLAIM: &str = "accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}";

#[test]
fn claims_and_ingresses_get_the_newest_default_class() {
    let mut cluster = Cluster::new(Origin::Client);
    for (name, is_default) in [("old", true), ("new", true), ("plain", false)] {
        cluster.env.now = Time::from_s(1_000 + cluster.state.view().position.index as i64);
        let mark = |kind: &str| {
            format!(
                "metadata: {{annotations: {{{kind}.kubernetes.io/is-default-class: '{is_default}'}}}}"
            )
        };
        cluster
            .create(
                "storage.k8s.io/storageclasses",
                name,
                &format!("{{{}, provisioner: a}}", mark("storageclass")),
            )
            .unwrap();
        let ingress_class = format!("{{{}, spec: {{controller: a.io/a}}}}", mark("ingressclass"));
        cluster
            .create("networking.k8s.io/ingressclasses", name, &ingress_class)
            .unwrap();
    }
    for (name, class, expected) in [("a", "null", "new"), ("b", "''", ""), ("c", "old", "old")] {
        let claim = cluster.create(
            "persistentvolumeclaims",
            name,
            &format!("{{spec: {{{CLAIM}, storageClassName: {class}}}}}"),
        );
        assert_eq!(claim.unwrap()["spec"]["storageClassName"], expected);
    }
    let ingress = cluster.create(
        "networking.k8s.io/ingresses",
        "a",
        "{spec: {rules: [{host: a}]}}",
    );
    assert_eq!(ingress.unwrap()["spec"]["ingressClassName"], "new");
}

#[test]
fn protection_holds_a_deleted_object_until_its_finalizer_is_removed() {
    let mut cluster = Cluster::new(Origin::Client);
    let claim = format!("{{spec: {{{CLAIM}}}}}");
    let volume =
        "{spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /a}}}";
    let class = "{driverName: a.example.com, parameters: {iops: '1'}}";
    for (resource, fields, finalizer) in [
        ("persistentvolumeclaims", claim.as_str(), "pvc"),
        ("persistentvolumes", volume, "pv"),
        ("storage.k8s.io/volumeattributesclasses", class, "vac"),
    ] {
        cluster.create(resource, "a", fields).unwrap();
        cluster.delete(resource, "a").unwrap();
        let held = cluster.find(resource, "a").unwrap();
        assert_eq!(
            held["metadata"]["finalizers"],
            yaml(&format!("[kubernetes.io/{finalizer}-protection]"))
        );
        let freed = patched(&held, "{metadata: {finalizers: []}}");
        cluster.submit(resource, "a", Update(freed)).unwrap();
        assert_eq!(cluster.find(resource, "a"), None);
    }
}

#[test]
fn a_claim_grows_only_if_its_class_allows_expansion() {
    const CLAIMS: &str = "persistentvolumeclaims";
    let mut cluster = Cluster::new(Origin::Client);
    for (name, expands) in [("elastic", true), ("fixed", false)] {
        let class = format!("{{provisioner: a, allowVolumeExpansion: {expands}}}");
        cluster
            .create("storage.k8s.io/storageclasses", name, &class)
            .unwrap();
    }
    let not_supported = Some("the storageclass that provisions the pvc must support resize");
    for (name, class, phase, size, refusal) in [
        ("a", "elastic", "Bound", "2Gi", None),
        ("b", "fixed", "Bound", "2Gi", not_supported),
        ("c", "absent", "Bound", "2Gi", not_supported),
        ("d", "''", "Bound", "2Gi", not_supported),
        ("e", "fixed", "Bound", "1024Mi", None),
        ("f", "elastic", "Pending", "2Gi", Some("spec is immutable")),
    ] {
        let fields = format!("{{spec: {{{CLAIM}, storageClassName: {class}}}}}");
        cluster.create(CLAIMS, name, &fields).unwrap();
        let change = |cluster: &Cluster, fields: String| {
            patched(&cluster.find(CLAIMS, name).unwrap(), &fields)
        };
        let in_phase = change(&cluster, format!("{{status: {{phase: {phase}}}}}"));
        cluster.submit(CLAIMS, name, Status(in_phase)).unwrap();
        let grown = change(
            &cluster,
            format!("{{spec: {{resources: {{requests: {{storage: {size}}}}}}}}}"),
        );
        match (cluster.submit(CLAIMS, name, Update(grown)), refusal) {
            (Ok(_), None) => {}
            (Err(message), Some(part)) => assert!(message.contains(part), "{name}: {message}"),
            (found, _) => panic!("{name}: {found:?}"),
        }
    }
}
