//! Finds the fields of a pod that restrict it and that this node cannot enforce. Such a pod gets no sandbox. Also finds the
//! fields that are ignored without a warning at admission. Pure.

use std::path::{Component, Path};

use super::features::NodeFeatures;
use types::pod::{
    APPARMOR_ANNOTATION, Container, Pod, Profile, ResourceRequirements, SeLinuxOptions,
};

/// Namespaced, and without effect on other pods: Kubernetes' safe set.
const SAFE_SYSCTLS: [&str; 14] = [
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_notsent_lowat",
    "net.ipv4.tcp_rmem",
    "net.ipv4.tcp_slow_start_after_idle",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.tcp_wmem",
];

/// One `path: cause` for each such field.
pub fn fields(pod: &Pod, node: &NodeFeatures) -> Vec<String> {
    let mut check = Check {
        pod,
        node,
        found: Vec::new(),
    };
    check.pod();
    for (path, container) in containers(pod) {
        check.container(container, &path);
    }
    check.found
}

/// One message for each field that restricts nothing and has no effect.
pub fn ignored_fields(pod: &Pod) -> Vec<String> {
    let mut found = Vec::new();
    for (path, container) in containers(pod) {
        for (field, probe) in [
            ("startupProbe", &container.startup_probe),
            ("readinessProbe", &container.readiness_probe),
            ("livenessProbe", &container.liveness_probe),
        ] {
            if probe.as_ref().is_some_and(|probe| probe.grpc.is_some()) {
                found.push(format!(
                    "{path}.{field}.grpc: not supported; the probe always passes"
                ));
            }
        }
    }
    found
}

/// All containers, with their field paths.
fn containers(pod: &Pod) -> impl Iterator<Item = (String, &Container)> {
    let lists = [
        ("initContainers", &pod.spec.init_containers),
        ("containers", &pod.spec.containers),
    ];
    lists.into_iter().flat_map(|(list, containers)| {
        let numbered = containers.iter().enumerate();
        numbered.map(move |(index, container)| (format!("spec.{list}[{index}]"), container))
    })
}

struct Check<'a> {
    pod: &'a Pod,
    node: &'a NodeFeatures,
    found: Vec<String>,
}

impl Check<'_> {
    fn add(&mut self, path: &str, cause: &str) {
        self.found.push(format!("{path}: {cause}"));
    }

    fn pod(&mut self) {
        let spec = &self.pod.spec;
        let context = &spec.security_context;
        if spec.host_users == Some(false) {
            self.add("spec.hostUsers", "user namespaces are not supported");
        }
        if !spec.runtime_class_name.is_empty() {
            let cause = format!(
                "RuntimeClass {:?} cannot be used; only the default runtime is supported",
                spec.runtime_class_name
            );
            self.add("spec.runtimeClassName", &cause);
        }
        if context.supplemental_groups_policy == "Strict" && !self.node.supplemental_groups_policy {
            self.add(
                "spec.securityContext.supplementalGroupsPolicy",
                "Strict needs containerd 2.0 or later",
            );
        }
        self.app_armor(
            context.app_armor_profile.as_ref(),
            "spec.securityContext.appArmorProfile",
        );
        self.se_linux(context.se_linux_options.as_ref(), "spec.securityContext");
        self.seccomp(context.seccomp_profile.as_ref(), "spec.securityContext");
        self.huge_pages(&spec.resources, "spec");
        for (index, sysctl) in context.sysctls.iter().enumerate() {
            let name = sysctl.dotted_name();
            let cause = match name.starts_with("net.") {
                _ if !SAFE_SYSCTLS.contains(&name.as_str()) => "is not a safe sysctl",
                true if spec.host_network => "is not allowed with hostNetwork",
                false if spec.host_ipc => "is not allowed with hostIPC",
                _ => continue,
            };
            self.add(
                &format!("spec.securityContext.sysctls[{index}]"),
                &format!("{name} {cause}"),
            );
        }
    }

    fn container(&mut self, container: &Container, path: &str) {
        let (context, context_path) = (
            &container.security_context,
            format!("{path}.securityContext"),
        );
        self.app_armor(
            context.app_armor_profile.as_ref(),
            &format!("{context_path}.appArmorProfile"),
        );
        self.app_armor(
            self.pod.annotated_app_armor_profile(container).as_ref(),
            &format!(
                "metadata.annotations[{APPARMOR_ANNOTATION}{}]",
                container.name
            ),
        );
        self.se_linux(context.se_linux_options.as_ref(), &context_path);
        self.seccomp(context.seccomp_profile.as_ref(), &context_path);
        self.huge_pages(&container.resources, path);
        for (index, mount) in container.volume_mounts.iter().enumerate() {
            if mount.recursive_read_only == "Enabled" && !self.node.recursive_read_only_mounts {
                self.add(
                    &format!("{path}.volumeMounts[{index}].recursiveReadOnly"),
                    "Enabled needs containerd 2.0, runc 1.1 and Linux 5.12 or later",
                );
            }
        }
    }

    fn app_armor(&mut self, profile: Option<&Profile>, path: &str) {
        if !self.node.app_armor && profile.is_some_and(|profile| profile.kind != "Unconfined") {
            self.add(path, "AppArmor is not enabled on this node");
        }
    }

    fn se_linux(&mut self, options: Option<&SeLinuxOptions>, context_path: &str) {
        // `spc_t` is the unconfined type, and charts often set `{}`.
        let restricts = options.is_some_and(|options| {
            options.kind != "spc_t" && *options != SeLinuxOptions::default()
        });
        if restricts && !self.node.se_linux {
            self.add(
                &format!("{context_path}.seLinuxOptions"),
                "SELinux is not enabled on this node, or container-selinux is not installed",
            );
        }
    }

    fn seccomp(&mut self, profile: Option<&Profile>, context_path: &str) {
        let name = Path::new(profile.map_or("", |profile| profile.localhost_profile.as_str()));
        if name
            .components()
            .any(|part| matches!(part, Component::RootDir | Component::ParentDir))
        {
            self.add(
                &format!("{context_path}.seccompProfile.localhostProfile"),
                "must be a relative path below the node's seccomp directory",
            );
        }
    }

    fn huge_pages(&mut self, resources: &ResourceRequirements, path: &str) {
        for (name, amount) in &resources.limits {
            if name.starts_with("hugepages-") && !amount.is_zero() {
                self.add(
                    &format!("{path}.resources.limits[{name}]"),
                    "huge pages are not supported",
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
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
            recursive_read_only_mounts: true,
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
            "containers": [{
                "securityContext": {"seLinuxOptions": {"type": "spc_t", "level": "s0"}},
                "resources": {"limits": {"hugepages-2Mi": "0", "ephemeral-storage": "1Gi"}},
                "volumeMounts": [{"recursiveReadOnly": "IfPossible"}],
            }],
        });
        check(json!({"spec": spec}), &[], 0);
    }

    #[test]
    fn ignored_fields_are_named() {
        let pod = json!({"spec": {
            "containers": [{"livenessProbe": {"tcpSocket": {"port": 1}}, "readinessProbe": {"grpc": {"port": 1}}}],
        }});
        assert_eq!(
            ignored_fields(&Pod::parse(&pod).unwrap()),
            ["spec.containers[0].readinessProbe.grpc: not supported; the probe always passes",]
        );
    }

    #[test]
    fn pod_fields_are_named() {
        let context = |context: Value| json!({"securityContext": context});
        let sysctl = |name: &str, host: &str| json!({host: true, "securityContext": {"sysctls": [{"name": name}]}});
        for (spec, path, with_features) in [
            (json!({"hostUsers": false}), "hostUsers", 1),
            (json!({"runtimeClassName": "gvisor"}), "runtimeClassName", 1),
            (
                json!({"resources": {"limits": {"hugepages-1Gi": "1Gi"}}}),
                "resources.limits[hugepages-1Gi]",
                1,
            ),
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
                context(json!({"seLinuxOptions": {"level": "s0:c1"}})),
                "securityContext.seLinuxOptions",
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
                    "resources": {"limits": {"hugepages-2Mi": "4Mi"}},
                    "volumeMounts": [{}, {"recursiveReadOnly": "Enabled"}],
                }],
            },
        });
        let paths = [
            "spec.initContainers[0].securityContext.appArmorProfile",
            "spec.initContainers[0].securityContext.seLinuxOptions",
            "spec.initContainers[0].securityContext.seccompProfile.localhostProfile",
            "metadata.annotations[container.apparmor.security.beta.kubernetes.io/c]",
            "spec.containers[0].resources.limits[hugepages-2Mi]",
            "spec.containers[0].volumeMounts[1].recursiveReadOnly",
        ];
        check(pod, &paths, 2);
    }
}
