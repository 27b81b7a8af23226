//! Restrictions on nodes with and without the optional features.

use super::*;
use serde_json::{Value, json};

/// The fields that a node without optional features refuses, and how many of them a node with all features still refuses.
fn check(pod: Value, paths: &[&str], with_features: usize) {
    let pod = Pod::parse(&pod).unwrap();
    let found = fields(&pod, &NodeFeatures::default());
    let found: Vec<&str> = found
        .iter()
        .map(|text| text.split_once(": ").unwrap().0)
        .collect();
    assert_eq!(found, paths);
    let all = NodeFeatures {
        app_armor: true,
        se_linux: true,
        handlers: [(
            String::new(),
            HandlerFeatures {
                recursive_read_only_mounts: true,
                user_namespaces: true,
            },
        )]
        .into(),
        supplemental_groups_policy: true,
        ..NodeFeatures::default()
    };
    assert_eq!(fields(&pod, &all).len(), with_features, "{paths:?}");
}

#[test]
fn settings_that_need_no_enforcement_pass() {
    let spec = json!({
        "hostUsers": true,
        "securityContext": {
            "seLinuxOptions": {}, "appArmorProfile": {"type": "Unconfined"}, "supplementalGroupsPolicy": "Merge",
            "sysctls": [{"name": "net/ipv4/tcp_syncookies"}, {"name": "kernel.shm_rmid_forced"}],
        },
        "initContainers": [{"securityContext": {"seLinuxOptions": {"level": "s0"}}}],
        "containers": [{
            "securityContext": {"seLinuxOptions": {"type": "spc_t", "level": "s0"}},
            "resources": {"limits": {"hugepages-2Mi": "0", "ephemeral-storage": "1Gi"}},
            "volumeMounts": [{"recursiveReadOnly": "IfPossible"}],
        }],
    });
    check(json!({"spec": spec}), &[], 0);
}

#[test]
fn the_kubelets_rejections_have_its_reasons() {
    let confined = json!({"appArmorProfile": {"type": "RuntimeDefault"}});
    for (context, expected) in [
        (json!({"seLinuxOptions": {"level": "s0"}}), None),
        (
            json!({"sysctls": [{"name": "kernel.msgmax"}]}),
            Some("SysctlForbidden"),
        ),
        (confined, Some("AppArmor")),
        (
            json!({"supplementalGroupsPolicy": "Strict"}),
            Some("SupplementalGroupsPolicyNotSupported"),
        ),
    ] {
        let pod = json!({"spec": {"securityContext": context, "containers": [{}]}});
        let found = rejection(&Pod::parse(&pod).unwrap(), &NodeFeatures::default());
        assert_eq!(found.map(|(reason, _)| reason), expected);
    }
}

#[test]
fn an_ephemeral_container_is_checked_alone() {
    let context = json!({"appArmorProfile": {"type": "RuntimeDefault"}});
    let pod = json!({"spec": {"ephemeralContainers": [{"name": "e", "securityContext": context}]}});
    let (pod, node) = (Pod::parse(&pod).unwrap(), NodeFeatures::default());
    assert!(fields(&pod, &node).is_empty());
    assert_eq!(
        of_ephemeral(
            &pod,
            &pod.spec.ephemeral_containers[0],
            &node,
            node.handler("")
        ),
        [
            "spec.ephemeralContainers[0].securityContext.appArmorProfile: AppArmor is not enabled on this node"
        ]
    );
}

#[test]
fn pod_fields_are_named() {
    let context = |context: Value| json!({"securityContext": context});
    let sysctl = |name: &str, host: &str| json!({host: true, "securityContext": {"sysctls": [{"name": name}]}});
    for (spec, path, with_features) in [
        (json!({"hostUsers": false}), "hostUsers", 0),
        (
            context(json!({"supplementalGroupsPolicy": "Strict"})),
            "securityContext.supplementalGroupsPolicy",
            0,
        ),
        (
            context(json!({"appArmorProfile": {"type": "RuntimeDefault"}})),
            "securityContext.appArmorProfile",
            0,
        ),
        (
            context(json!({"sysctls": [{"name": "net.core.somaxconn"}]})),
            "securityContext.sysctls[0]",
            1,
        ),
        (
            sysctl("net.ipv4.tcp_syncookies", "hostNetwork"),
            "securityContext.sysctls[0]",
            1,
        ),
        (
            sysctl("kernel.shm_rmid_forced", "hostIPC"),
            "securityContext.sysctls[0]",
            1,
        ),
    ] {
        check(
            json!({"spec": spec}),
            &[&format!("spec.{path}")],
            with_features,
        );
    }
}

#[test]
fn container_fields_are_named() {
    let pod = json!({
        "metadata": {"annotations": {"container.apparmor.security.beta.kubernetes.io/c": "runtime/default"}},
        "spec": {
            "initContainers": [{"name": "i", "securityContext": {
                "appArmorProfile": {"type": "Localhost", "localhostProfile": "p"},
                "seLinuxOptions": {"type": "container_t"},
                "seccompProfile": {"type": "Localhost", "localhostProfile": "../p.json"},
            }}],
            "containers": [{
                "name": "c",
                "volumeMounts": [{}, {"recursiveReadOnly": "Enabled"}],
            }],
        },
    });
    let paths = [
        "spec.initContainers[0].securityContext.appArmorProfile",
        "spec.initContainers[0].securityContext.seccompProfile.localhostProfile",
        "metadata.annotations[container.apparmor.security.beta.kubernetes.io/c]",
        "spec.containers[0].volumeMounts[1].recursiveReadOnly",
    ];
    check(pod, &paths, 1);
}

#[test]
fn a_label_is_ignored_without_se_linux() {
    for (options, se_linux, is_ignored) in [
        (json!({"level": "s0:c1"}), false, true),
        (json!({"level": "s0:c1"}), true, false),
        (json!({"type": "spc_t"}), false, false),
    ] {
        let pod = Pod::parse(
            &json!({"spec": {"containers": [{"securityContext": {"seLinuxOptions": options}}]}}),
        )
        .unwrap();
        let node = NodeFeatures {
            se_linux,
            ..NodeFeatures::default()
        };
        assert_eq!(
            (ignores_se_linux(&pod, &node), fields(&pod, &node).len()),
            (is_ignored, 0),
            "{options}"
        );
    }
}
