//! Pods across the upgrade from release 0.6: what is stored before it is finished, and that the defaults afterwards leave them alone.

use super::*;
use eventstore::VERSION_KUBERNETES_1_38;
use kinds::kind::Subresource;
use kinds::patch::apply::{Apply, apply};
use kinds::testing::{patched, yaml};
use schema::decode::FieldValidation;

/// It has everything that a new pod gets a default for.
fn manifest() -> Value {
    yaml(
        "
        apiVersion: v1
        kind: Pod
        metadata: {name: p, namespace: default, labels: {tenant: a}}
        spec:
          resources: {requests: {cpu: '1', memory: 1Gi}}
          containers:
          - name: main
            image: app
            resources: {limits: {cpu: '1', memory: 1Gi}}
            livenessProbe: {httpGet: {port: 80}}
            lifecycle: {preStop: {httpGet: {port: 80}}}
          topologySpreadConstraints:
          - {maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {}, matchLabelKeys: [tenant, absent]}
          affinity:
            podAntiAffinity:
              preferredDuringSchedulingIgnoredDuringExecution:
              - {weight: 1, podAffinityTerm: {topologyKey: zone, labelSelector: {}, mismatchLabelKeys: [tenant]}}
        ",
    )
}

/// The values of a pod from [`manifest`] that depend on the level at which it was created.
fn completed_parts(pod: &Value) -> Value {
    let (spec, container) = (&pod["spec"], &pod["spec"]["containers"][0]);
    let terms = &spec["affinity"]["podAntiAffinity"];
    let term = &terms["preferredDuringSchedulingIgnoredDuringExecution"][0]["podAffinityTerm"];
    json!([
        container["livenessProbe"]["httpGet"]["protocol"],
        container["lifecycle"]["preStop"]["httpGet"]["protocol"],
        spec["topologySpreadConstraints"][0]["labelSelector"]["matchExpressions"],
        term["labelSelector"]["matchExpressions"],
        spec["resources"]["limits"],
        pod["status"]["qosClass"],
    ])
}

fn as_in_0_6() -> Value {
    json!([null, null, null, null, null, "Burstable"])
}

fn as_in_1_38() -> Value {
    yaml(
        "[HTTP1, HTTP1, [{key: tenant, operator: In, values: [a]}], [{key: tenant, operator: NotIn, values: [a]}], \
          {cpu: '1', memory: 1Gi}, Guaranteed]",
    )
}

impl Cluster {
    fn unfinished() -> Self {
        Self::at_level(Origin::Client, VERSION_KUBERNETES_1_38 - 1)
    }

    fn finish_upgrade(&mut self) {
        let level = VERSION_KUBERNETES_1_38;
        assert!(self.apply(Vec::new(), Command::RaiseVersion { level }));
    }

    /// Applies [`manifest`] on the server's side, and lists the changes.
    fn apply_manifest(&mut self) -> Vec<String> {
        let how = Apply {
            manager: "kubectl",
            force: false,
            subresource: "",
            now: &self.env.now.to_string(),
            validation: FieldValidation::Strict,
        };
        let (catalog, live) = (Catalog::builtin(), self.find("pods", "p"));
        let (kind, body) = (catalog.by_resource("pods").unwrap(), manifest().to_string());
        let (pod, _) = apply(kind, live.as_ref(), body.as_bytes(), how).unwrap();

        let operation = if live.is_some() { Update } else { Create };
        let writes = vec![write("pods", "p", operation(pod))];
        let prepared = self.prepare(self.overlay(), writes.clone()).unwrap();
        if prepared.changes.is_empty() {
            return Vec::new();
        }
        self.commit(writes).unwrap()
    }

    fn patch_pod(&mut self, part: Option<Subresource>, patch: &str) -> Result<Value, String> {
        let changed = patched(&self.get("pods", "p"), patch);
        let write = Write {
            part,
            ..write("pods", "p", Update(changed))
        };
        let prepared = self.prepare(self.overlay(), vec![write]);
        let prepared = prepared.map_err(|refusal| refusal.to_string())?;
        assert!(self.apply(prepared.expectations, Command::Objects(prepared.changes)));
        Ok(self.get("pods", "p"))
    }
}

/// Finished clusters with the pod `p`, created before and after the upgrade was finished, and what each has stored.
fn clusters_with_a_pod() -> [(Cluster, Value); 2] {
    let (mut upgraded, mut new) = (Cluster::unfinished(), Cluster::new(Origin::Client));
    upgraded.apply_manifest();
    upgraded.finish_upgrade();
    new.apply_manifest();
    [(upgraded, as_in_0_6()), (new, as_in_1_38())]
}

#[test]
fn a_stored_pod_neither_gains_nor_loses_defaults() {
    for (mut cluster, parts) in clusters_with_a_pod() {
        assert_eq!(completed_parts(&cluster.get("pods", "p")), parts);
        assert_eq!(cluster.apply_manifest(), [""; 0]);

        // A client-side apply sends the manifest's atomic lists again.
        let lists = json!({"spec": {
            "affinity": manifest()["spec"]["affinity"],
            "topologySpreadConstraints": manifest()["spec"]["topologySpreadConstraints"],
        }, "metadata": {"labels": {"applied": "again"}}});
        for patch in [
            lists.to_string().as_str(),
            "{metadata: {labels: {tenant: b}, finalizers: [example.com/a]}}",
            "{metadata: {finalizers: null}, spec: {resources: null}}",
        ] {
            let pod = cluster.patch_pod(None, patch).unwrap();
            assert_eq!(completed_parts(&pod), parts, "{patch}");
            assert_eq!(pod["metadata"]["generation"], 1, "{patch}");
        }

        let debug = "{spec: {ephemeralContainers: [{name: debug, image: a}]}}";
        let pod = cluster.patch_pod(Some(Subresource::EphemeralContainers), debug);
        assert_eq!(completed_parts(&pod.unwrap()), parts);
    }
}

#[test]
fn a_real_change_of_a_defaulted_field_is_refused() {
    for (mut cluster, _) in clusters_with_a_pod() {
        let mut containers = cluster.get("pods", "p")["spec"]["containers"].take();
        containers[0]["livenessProbe"]["httpGet"]["protocol"] = json!("HTTP2");
        for patch in [
            &json!({"spec": {"containers": containers}}).to_string(),
            "{spec: {resources: {limits: {cpu: '2'}}}}",
            "{spec: {topologySpreadConstraints: null}}",
        ] {
            let refusal = cluster.patch_pod(None, patch).unwrap_err();
            assert!(refusal.contains("may not change fields"), "{refusal}");
        }
    }
}

#[test]
fn a_pod_of_release_0_6_is_resized_within_its_stored_class() {
    let [(mut cluster, parts), _] = clusters_with_a_pod();
    let mut resize = |cpu: &str| {
        let patch = format!("{{spec: {{resources: {{requests: {{cpu: {cpu}}}}}}}}}");
        cluster.patch_pod(Some(Subresource::Resize), &patch)
    };
    assert_eq!(completed_parts(&resize("1500m").unwrap()), parts);
    let refusal = resize("500m").unwrap_err();
    assert!(
        refusal.contains("aggregate container requests"),
        "{refusal}"
    );
}

#[test]
fn a_restore_adds_no_default_and_a_copy_merges_no_key_twice() {
    let [upgraded, new] = clusters_with_a_pod();
    for (origin, (mut cluster, parts)) in [(Origin::Restore, upgraded), (Origin::Client, new)] {
        let mut copy = named("copy");
        copy["metadata"]["labels"] = json!({"tenant": "a"});
        copy["spec"] = cluster.get("pods", "p")["spec"].take();
        cluster.env.origin = origin;
        let created = cluster.submit("pods", "copy", Create(copy)).unwrap();
        assert_eq!(completed_parts(&created), parts);
    }
}

#[test]
fn a_restore_sees_no_difference_in_a_pod_that_was_created_again() {
    let [mut past, current] = clusters_with_a_pod().map(|(cluster, _)| cluster.get("pods", "p"));
    let catalog = Catalog::builtin();
    let hooks = catalog.by_resource("pods").unwrap().strategy.restore();
    hooks.keep_assigned(&current, &mut past);
    assert_eq!(past["spec"], current["spec"]);
}

#[test]
fn a_template_gets_none_of_a_pods_defaults() {
    let template = json!({"metadata": {"labels": {"tenant": "a"}}, "spec": manifest()["spec"]});
    let spec = json!({"selector": {"matchLabels": {"tenant": "a"}}, "template": template});
    let fields = json!({"spec": spec}).to_string();
    let [before, after] = [Cluster::unfinished(), Cluster::new(Origin::Client)]
        .map(|mut cluster| cluster.create("apps/deployments", "d", &fields).unwrap());
    assert_eq!(before["spec"], after["spec"]);
    assert!(!after.to_string().contains("HTTP1"));
}

#[test]
fn a_newer_value_is_refused_until_the_upgrade_is_finished() {
    let source = "{podCertificate: {signerName: a.io/a, keyPath: a, keyType: MLDSA44}}";
    let volumes =
        format!("{{spec: {{volumes: [{{name: a, projected: {{sources: [{source}]}}}}]}}}}");
    let create = || Create(patched(&pod("p"), &volumes));

    let mut cluster = Cluster::unfinished();
    assert_eq!(
        cluster.submit("pods", "p", create()).unwrap_err(),
        "pods \"p\" is forbidden: spec.volumes.projected.sources.podCertificate.keyType: an ML-DSA key needs the upgrade to 0.7 to be \
         finished; run 'reckon upgrade finish'"
    );
    cluster.finish_upgrade();
    cluster.submit("pods", "p", create()).unwrap();
}

#[test]
fn a_new_rule_warns_until_the_upgrade_is_finished_and_spares_what_is_stored() {
    let stops = |name: &str| {
        let mut pod = pod(name);
        pod["spec"]["containers"][0]["lifecycle"] = json!({"stopSignal": "SIGINT"});
        pod
    };
    let mut cluster = Cluster::unfinished();
    let mut transaction = Transaction::new(&cluster.env, cluster.overlay());
    let written = transaction.write(write("pods", "p", Create(stops("p"))));
    assert_eq!(
        written.unwrap().warnings,
        [
            "spec.containers[0].lifecycle.stopSignal: Forbidden: may not be set for containers with empty `spec.os.name`; \
             this is refused after 'reckon upgrade finish'"
        ]
    );

    cluster.submit("pods", "p", Create(stops("p"))).unwrap();
    cluster.finish_upgrade();
    let label = "{metadata: {labels: {a: b}}}";
    cluster.patch_pod(None, label).unwrap();
    let refusal = cluster.submit("pods", "q", Create(stops("q"))).unwrap_err();
    assert!(refusal.contains("stopSignal: Forbidden"), "{refusal}");
    cluster.env.origin = Origin::Controller;
    cluster.submit("pods", "q", Create(stops("q"))).unwrap();
}
