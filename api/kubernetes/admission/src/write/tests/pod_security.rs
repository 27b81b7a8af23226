//! Pod Security through the write path: each check, the versions, and the modes.

use super::*;
use crate::fake_requester::FakeRequester;
use crate::plugins::PodSecurityConfig;
use kinds::testing::{patched, yaml};

fn namespace(labels: &[(&str, &str)]) -> Value {
    let mut namespace = json!({"metadata": {"name": "default"}});
    for (name, value) in labels {
        namespace["metadata"]["labels"][format!("pod-security.kubernetes.io/{name}")] =
            json!(value);
    }
    namespace
}

fn cluster(origin: Origin, labels: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::new(origin);
    cluster.store(Key::namespace_object("default"), &namespace(labels));
    cluster
}

/// A pod that meets the restricted standard, until these fields of its spec and its container are replaced.
fn pod(spec: &Value, container: &Value) -> Value {
    let mut pod = named("p");
    pod["spec"] = json!({
        "securityContext": {"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [{
            "name": "c", "image": "i",
            "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
        }],
    });
    for (field, value) in types::json::entries(spec) {
        pod["spec"][field] = value.clone();
    }
    for (field, value) in types::json::entries(container) {
        pod["spec"]["containers"][0][field] = value.clone();
    }
    pod
}

/// The warnings, or the refusal.
fn attempt(cluster: &Cluster, write: Write) -> Result<Vec<String>, String> {
    let written = Transaction::new(&cluster.env, cluster.overlay()).write(write);
    written
        .map(|written| written.warnings)
        .map_err(|refusal| refusal.to_string())
}

#[test]
fn each_check_refuses_with_kubernetes_message() {
    let none = || json!({});
    let context = |context: Value| json!({"securityContext": context});
    let host_path = || json!({"volumes": [{"name": "v", "hostPath": {"path": "/"}}]});
    let unmasked = || {
        context(
            json!({"procMount": "Unmasked", "allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}}),
        )
    };
    let probe = || json!({"livenessProbe": {"tcpSocket": {"host": "h", "port": 1}}});
    let sysctl = || context(json!({"sysctls": [{"name": "net.ipv4.tcp_rmem", "value": "1"}]}));
    let as_root = json!({"runAsUser": 0, "seccompProfile": {"type": "RuntimeDefault"}});
    #[rustfmt::skip]
    let rows = [
        ("restricted:latest", none(), none(), ""),
        ("privileged:latest", host_path(), none(), ""),
        ("baseline:latest", context(none()), context(none()), ""),
        ("baseline:latest", json!({"hostPID": true, "hostIPC": true}), none(), "host namespaces (hostPID=true, hostIPC=true)"),
        ("baseline:latest", host_path(), none(), r#"hostPath volumes (volume "v")"#),
        ("restricted:latest", host_path(), none(), r#"restricted volume types (volume "v" uses restricted volume type "hostPath")"#),
        ("baseline:latest", none(), json!({"ports": [{"containerPort": 1, "hostPort": 80}]}), r#"hostPort (container "c" uses hostPort 80)"#),
        ("baseline:latest", none(), context(json!({"privileged": true})), r#"privileged (container "c" must not set securityContext.privileged=true)"#),
        ("baseline:latest", none(), context(json!({"capabilities": {"add": ["CHOWN", "NET_RAW"]}})),
            r#"non-default capabilities (container "c" must not include "NET_RAW" in securityContext.capabilities.add)"#),
        ("baseline:latest", context(json!({"appArmorProfile": {"type": "Unconfined"}})), none(),
            r#"forbidden AppArmor profile (pod must not set AppArmor profile type to "Unconfined")"#),
        ("baseline:latest", context(json!({"seLinuxOptions": {"type": "spc_t"}})), context(json!({"seLinuxOptions": {"user": "u"}})),
            r#"seLinuxOptions (pod and container "c" set forbidden securityContext.seLinuxOptions: type "spc_t"; user may not be set)"#),
        ("baseline:latest", none(), context(json!({"seccompProfile": {"type": "Unconfined"}})),
            r#"seccompProfile (container "c" must not set securityContext.seccompProfile.type to "Unconfined")"#),
        ("baseline:v1.18", none(), context(json!({"seccompProfile": {"type": "Unconfined"}})), ""),
        ("baseline:latest", json!({"hostNetwork": true, "securityContext": {"windowsOptions": {"hostProcess": true}}}), none(),
            "host namespaces (hostNetwork=true), hostProcess (pod must not set securityContext.windowsOptions.hostProcess=true)"),
        ("baseline:v1.32", sysctl(), none(), ""),
        ("baseline:v1.31", sysctl(), none(), "forbidden sysctls (net.ipv4.tcp_rmem)"),
        ("baseline:v1.33", none(), probe(), ""),
        ("baseline:v1.34", none(), probe(), r#"probe or lifecycle host (container "c" uses probe or lifecycle host "h")"#),
        ("baseline:latest", json!({"hostUsers": false}), unmasked(), ""),
        ("baseline:v1.34", json!({"hostUsers": false}), unmasked(), r#"procMount (container "c" must not set securityContext.procMount to "Unmasked")"#),
        ("restricted:latest", json!({"hostUsers": false}), unmasked(), r#"procMount (container "c" must not set securityContext.procMount to "Unmasked")"#),
        ("restricted:latest", json!({"hostUsers": false, "securityContext": as_root}), none(), ""),
        ("restricted:latest", context(as_root), none(),
            r#"runAsNonRoot != true (pod or container "c" must set securityContext.runAsNonRoot=true), runAsUser=0 (pod must not set runAsUser=0)"#),
        ("restricted:latest", context(json!({"runAsNonRoot": false})), none(),
            "runAsNonRoot != true (pod must not set securityContext.runAsNonRoot=false), seccompProfile (pod or container \"c\" must set \
             securityContext.seccompProfile.type to \"RuntimeDefault\" or \"Localhost\")"),
        ("restricted:latest", none(), context(json!({"capabilities": {"add": ["CHOWN"]}})),
            "allowPrivilegeEscalation != false (container \"c\" must set securityContext.allowPrivilegeEscalation=false), unrestricted capabilities \
             (container \"c\" must set securityContext.capabilities.drop=[\"ALL\"]; container \"c\" must not include \"CHOWN\" in securityContext.capabilities.add)"),
        ("restricted:v1.7", none(), context(none()), ""),
        ("restricted:latest", json!({"os": {"name": "windows"}, "securityContext": {"runAsNonRoot": true}}), context(none()), ""),
    ];
    for (standard, spec, container, expected) in rows {
        let (level, version) = standard.split_once(':').unwrap();
        let labels = [("enforce", level), ("enforce-version", version)];
        let create = write("pods", "p", Create(pod(&spec, &container)));
        let refusal = attempt(&cluster(Origin::Controller, &labels), create).err();
        let expected = (!expected.is_empty()).then(|| {
            format!("pods \"p\" is forbidden: violates PodSecurity \"{standard}\": {expected}")
        });
        assert_eq!(refusal, expected, "{standard} {spec} {container}");
    }
}

#[test]
fn raising_the_level_warns_of_existing_pods_and_refuses_only_new_code() {
    let mut cluster = cluster(Origin::Client, &[("warn", "baseline")]);
    let create = || {
        write(
            "pods",
            "p",
            Create(pod(&json!({"hostPID": true}), &json!({}))),
        )
    };
    let warning = "would violate PodSecurity \"baseline:latest\": host namespaces (hostPID=true)";
    assert_eq!(attempt(&cluster, create()).unwrap(), [warning]);
    cluster.commit(vec![create()]).unwrap();

    let relabel = |labels| {
        let kind = Catalog::builtin()
            .by_resource("namespaces")
            .unwrap()
            .clone();
        Write::new(
            &kind,
            Key::namespace_object("default"),
            Update(namespace(labels)),
        )
    };
    let warnings = [
        "existing pods in namespace \"default\" violate the new PodSecurity enforce level \"baseline:latest\"",
        "p: host namespaces",
    ];
    let enforce = &[("enforce", "baseline")][..];
    assert_eq!(attempt(&cluster, relabel(enforce)).unwrap(), warnings);
    let invalid = attempt(&cluster, relabel(&[("enforce-version", "v1.07")])).unwrap_err();
    assert!(
        invalid.ends_with(r#"must be "latest" or "v1.x""#),
        "{invalid}"
    );
    cluster.commit(vec![relabel(enforce)]).unwrap();

    let mut stored = cluster.get("pods", "p");
    stored["metadata"]["labels"] = json!({"a": "b"});
    assert_eq!(
        attempt(&cluster, write("pods", "p", Update(stored.clone()))),
        Ok(Vec::new())
    );
    stored["spec"]["containers"][0]["image"] = json!("other");
    let refusal = attempt(&cluster, write("pods", "p", Update(stored.clone()))).unwrap_err();
    assert!(refusal.contains("violates PodSecurity"), "{refusal}");

    let mut template = named("t");
    template["template"] = json!({"spec": stored["spec"]});
    assert_eq!(
        attempt(&cluster, write("podtemplates", "t", Create(template))).unwrap(),
        [warning]
    );
}

fn configuration(fields: &str) -> Result<PodSecurityConfig, String> {
    let header =
        "{apiVersion: pod-security.admission.config.k8s.io/v1, kind: PodSecurityConfiguration}";
    PodSecurityConfig::read(patched(&yaml(header), fields))
}

#[test]
fn defaults_exemptions_and_the_audit_mode_annotate_the_request() {
    let would = |standard: &str| {
        format!(
            "audit-violations=would violate PodSecurity \"{standard}\": host namespaces (hostPID=true)"
        )
    };
    let enforced = |standard: &str| format!("enforce-policy={standard}");
    let strict = |exemptions: &str| {
        format!("{{defaults: {{enforce: baseline}}, exemptions: {{{exemptions}}}}}")
    };
    let invalid = "error=Failed to parse policy: metadata.labels[pod-security.kubernetes.io/audit]: Invalid value: \"x\": must be one of privileged, baseline, restricted";
    // The configuration, the labels, the resource, whether it is admitted, and the annotations.
    #[rustfmt::skip]
    let rows: [(String, &[_], _, _, Vec<String>); 10] = [
        ("{}".into(), &[], "pods", true, vec![enforced("privileged:latest")]),
        ("{}".into(), &[("audit", "baseline"), ("audit-version", "v1.30")], "pods", true, vec![would("baseline:v1.30"), enforced("privileged:latest")]),
        ("{}".into(), &[("audit", "baseline"), ("enforce", "baseline")], "podtemplates", true, vec![would("baseline:latest")]),
        ("{}".into(), &[("audit", "x")], "pods", true, vec![enforced("privileged:latest"), invalid.into()]),
        ("{defaults: {enforce: baseline, enforce-version: v1.30, audit: baseline}}".into(), &[], "pods", false, vec![would("baseline:latest"), enforced("baseline:v1.30")]),
        (strict(""), &[("enforce", "privileged")], "pods", true, vec![enforced("privileged:latest")]),
        (strict("namespaces: [default]"), &[], "pods", true, vec!["exempt=namespace".into()]),
        (strict("usernames: [ann]"), &[], "pods", true, vec!["exempt=user".into()]),
        (strict("runtimeClasses: [kata]"), &[], "pods", true, vec!["exempt=runtimeClass".into()]),
        (strict("namespaces: [a], usernames: [a], runtimeClasses: [a]"), &[], "pods", false, vec![enforced("baseline:latest")]),
    ];
    for (fields, labels, resource, is_admitted, expected) in rows {
        let mut cluster = cluster(Origin::Client, labels);
        cluster
            .create("node.k8s.io/runtimeclasses", "kata", "{handler: kata}")
            .unwrap();
        let requester = Arc::new(FakeRequester::new("ann", "ops", &[]));
        cluster.env.plugins = Arc::new(Chain::configured(300, configuration(&fields).unwrap()));
        cluster.env.requester = Some(requester.clone());
        let mut object = pod(
            &json!({"hostPID": true, "runtimeClassName": "kata"}),
            &json!({}),
        );
        if resource != "pods" {
            object = json!({"metadata": object["metadata"], "template": {"spec": object["spec"]}});
        }
        let result = attempt(&cluster, write(resource, "p", Create(object)));
        let expected = expected
            .iter()
            .map(|one| format!("pod-security.kubernetes.io/{one}"));
        assert_eq!(
            (result.is_ok(), requester.take_annotations()),
            (is_admitted, expected.collect()),
            "{fields} {labels:?}"
        );
    }
}

#[test]
fn labels_on_an_exempt_namespace_are_warned_about() {
    let mut cluster = cluster(Origin::Client, &[]);
    let config = configuration("{exemptions: {namespaces: [default]}}").unwrap();
    cluster.env.plugins = Arc::new(Chain::configured(300, config));
    let labels = namespace(&[("enforce", "baseline"), ("audit", "restricted")]);
    let mut relabel = write("namespaces", "default", Update(labels));
    relabel.key = Key::namespace_object("default");
    assert_eq!(
        attempt(&cluster, relabel).unwrap(),
        [
            "namespace \"default\" is exempt from Pod Security, and the policy (enforce=baseline:latest, audit=restricted:latest) will be ignored"
        ]
    );
}

#[test]
fn a_bad_configuration_names_its_field() {
    #[rustfmt::skip]
    let rows = [
        ("{kind: Other}", "expected apiVersion pod-security.admission.config.k8s.io/v1 and kind PodSecurityConfiguration"),
        ("{default: {}}", "unknown field `default`"),
        ("{defaults: {enforceVersion: latest}}", "unknown field `defaults.enforceVersion`"),
        ("{defaults: {warn: strict}}", "defaults.warn: Invalid value: \"strict\""),
        ("{defaults: {audit-version: '1.30'}}", "defaults.audit-version: Invalid value"),
        ("{exemptions: {namespaces: [A]}}", "exemptions.namespaces[0]: Invalid value"),
        ("{exemptions: {usernames: [a, a]}}", "exemptions.usernames[1]: Duplicate value"),
    ];
    for (fields, expected) in rows {
        let error = configuration(fields).unwrap_err();
        assert!(error.starts_with(expected), "{error}");
    }
}
