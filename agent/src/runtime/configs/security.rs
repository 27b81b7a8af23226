//! CRI's security contexts of a sandbox and of a container. A field that the node cannot enforce is left out here, and keeps new pods
//! from starting (`runtime::unsupported`).

use k8s_cri::v1 as cri;
use k8s_cri::v1::security_profile::ProfileType;
use types::pod::{Container, Pod, Profile, SeLinuxOptions};

use super::namespaces;
use crate::runtime::Image;
use crate::runtime::features::NodeFeatures;

/// The user and group of the sandbox's process, as in Kubernetes' pause image.
const SANDBOX_ID: i64 = 65535;

/// containerd hides and protects only the paths that the request lists.
const MASKED_PATHS: [&str; 12] = [
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
];
const READ_ONLY_PATHS: [&str; 5] = [
    "/proc/bus",
    "/proc/fs",
    "/proc/irq",
    "/proc/sys",
    "/proc/sysrq-trigger",
];

pub(super) fn sandbox(pod: &Pod, node: &NodeFeatures) -> cri::LinuxSandboxSecurityContext {
    let spec = &pod.spec;
    let mut containers = spec.containers.iter().chain(&spec.init_containers);
    cri::LinuxSandboxSecurityContext {
        namespace_options: Some(namespaces(pod)),
        privileged: containers.any(|container| container.security_context.privileged),
        run_as_user: Some(id(SANDBOX_ID)),
        run_as_group: Some(id(SANDBOX_ID)),
        readonly_rootfs: true,
        supplemental_groups: groups(pod),
        supplemental_groups_policy: groups_policy(pod).into(),
        seccomp: Some(cri::SecurityProfile {
            profile_type: ProfileType::RuntimeDefault.into(),
            localhost_ref: String::new(),
        }),
        selinux_options: se_linux(spec.security_context.se_linux_options.as_ref(), node),
        ..Default::default()
    }
}

pub(super) fn container(
    pod: &Pod,
    spec: &Container,
    image: &Image,
    node: &NodeFeatures,
) -> cri::LinuxContainerSecurityContext {
    let (own, shared) = (&spec.security_context, &pod.spec.security_context);
    let seccomp = own
        .seccomp_profile
        .as_ref()
        .or(shared.seccomp_profile.as_ref());
    let annotated = pod.annotated_app_armor_profile(spec);
    let app_armor = own
        .app_armor_profile
        .as_ref()
        .or(annotated.as_ref())
        .or(shared.app_armor_profile.as_ref())
        .filter(|_| node.app_armor);
    let in_seccomp_dir = |name: &str| format!("{}/{name}", node.seccomp_dir.display());
    let mut context = cri::LinuxContainerSecurityContext {
        capabilities: Some(cri::Capability {
            add_capabilities: own.capabilities.add.clone(),
            drop_capabilities: own.capabilities.drop.clone(),
            ..Default::default()
        }),
        privileged: own.privileged,
        namespace_options: Some(namespaces(pod)),
        run_as_user: own.run_as_user.or(shared.run_as_user).map(id),
        run_as_group: own.run_as_group.or(shared.run_as_group).map(id),
        readonly_rootfs: own.read_only_root_filesystem,
        supplemental_groups: groups(pod),
        supplemental_groups_policy: groups_policy(pod).into(),
        no_new_privs: own.allow_privilege_escalation == Some(false) && !own.privileged,
        seccomp: seccomp.map(|wanted| profile(wanted, in_seccomp_dir)),
        apparmor: app_armor.map(|wanted| profile(wanted, str::to_owned)),
        selinux_options: se_linux(
            own.se_linux_options
                .as_ref()
                .or(shared.se_linux_options.as_ref()),
            node,
        ),
        ..Default::default()
    };
    // containerd refuses a group without a user, and without a user it looks up root's supplementary groups.
    if context.run_as_user.is_none() {
        if image.username.is_empty() {
            context.run_as_user = Some(id(image.uid.unwrap_or(0)));
        }
        context.run_as_username = image.username.clone();
        context.run_as_group = context.run_as_group.or(image.gid.map(id));
    }
    if own.proc_mount != "Unmasked" {
        context.masked_paths = MASKED_PATHS.map(str::to_owned).to_vec();
        context
            .masked_paths
            .extend_from_slice(&node.thermal_throttle_dirs);
        context.readonly_paths = READ_ONLY_PATHS.map(str::to_owned).to_vec();
    }
    context
}

fn id(value: i64) -> cri::Int64Value {
    cri::Int64Value { value }
}

fn groups(pod: &Pod) -> Vec<i64> {
    let context = &pod.spec.security_context;
    context
        .supplemental_groups
        .iter()
        .chain(&context.fs_group)
        .copied()
        .collect()
}

fn groups_policy(pod: &Pod) -> cri::SupplementalGroupsPolicy {
    match pod
        .spec
        .security_context
        .supplemental_groups_policy
        .as_str()
    {
        "Strict" => cri::SupplementalGroupsPolicy::Strict,
        _ => cri::SupplementalGroupsPolicy::Merge,
    }
}

fn profile(profile: &Profile, reference: impl Fn(&str) -> String) -> cri::SecurityProfile {
    let (kind, localhost_ref) = match profile.kind.as_str() {
        "Unconfined" => (ProfileType::Unconfined, String::new()),
        "Localhost" => (
            ProfileType::Localhost,
            reference(&profile.localhost_profile),
        ),
        _ => (ProfileType::RuntimeDefault, String::new()),
    };
    cri::SecurityProfile {
        profile_type: kind.into(),
        localhost_ref,
    }
}

fn se_linux(options: Option<&SeLinuxOptions>, node: &NodeFeatures) -> Option<cri::SeLinuxOption> {
    options
        .filter(|_| node.se_linux)
        .map(|options| cri::SeLinuxOption {
            user: options.user.clone(),
            role: options.role.clone(),
            r#type: options.kind.clone(),
            level: options.level.clone(),
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn pod(annotations: Value, shared: Value, own: Value) -> Pod {
        Pod::parse(&json!({
            "metadata": {"annotations": annotations},
            "spec": {"securityContext": shared, "containers": [{"name": "c", "securityContext": own}]},
        }))
        .unwrap()
    }

    fn context(pod: &Pod, image: &Image) -> cri::LinuxContainerSecurityContext {
        let node = NodeFeatures {
            app_armor: true,
            se_linux: true,
            seccomp_dir: "/data/seccomp".into(),
            ..NodeFeatures::default()
        };
        container(pod, &pod.spec.containers[0], image, &node)
    }

    #[test]
    fn the_image_supplies_a_missing_user() {
        let image = |uid, username: &str, gid| Image {
            uid,
            username: username.into(),
            gid,
            ..Image::default()
        };
        for (own, image, expected) in [
            (json!({}), image(None, "", None), (Some(0), "", None)),
            (
                json!({"runAsGroup": 5}),
                image(None, "", None),
                (Some(0), "", Some(5)),
            ),
            (
                json!({"runAsGroup": 5}),
                image(None, "app", Some(8)),
                (None, "app", Some(5)),
            ),
            (
                json!({}),
                image(Some(7), "", Some(8)),
                (Some(7), "", Some(8)),
            ),
            (
                json!({"runAsUser": 6}),
                image(None, "app", Some(8)),
                (Some(6), "", None),
            ),
        ] {
            let found = context(&pod(json!({}), json!({}), own), &image);
            let (user, group) = (
                found.run_as_user.map(|id| id.value),
                found.run_as_group.map(|id| id.value),
            );
            assert_eq!((user, found.run_as_username.as_str(), group), expected);
        }
    }

    #[test]
    fn app_armor_prefers_the_container_then_the_annotation_then_the_pod() {
        let annotation = json!({"container.apparmor.security.beta.kubernetes.io/c": "localhost/a"});
        let field = |kind: &str| json!({"appArmorProfile": {"type": kind}});
        for (annotations, own, expected) in [
            (json!({}), json!({}), (ProfileType::RuntimeDefault, "")),
            (annotation.clone(), json!({}), (ProfileType::Localhost, "a")),
            (
                annotation,
                field("Unconfined"),
                (ProfileType::Unconfined, ""),
            ),
        ] {
            let pod = pod(annotations, field("RuntimeDefault"), own);
            let found = context(&pod, &Image::default()).apparmor.unwrap();
            assert_eq!(
                (found.profile_type(), found.localhost_ref.as_str()),
                expected
            );
        }
    }

    #[test]
    fn pod_settings_reach_the_container() {
        let shared = json!({
            "seccompProfile": {"type": "Localhost", "localhostProfile": "a/b.json"},
            "seLinuxOptions": {"level": "s0:c1,c2"},
            "supplementalGroupsPolicy": "Strict",
        });
        let found = context(&pod(json!({}), shared, json!({})), &Image::default());
        assert_eq!(
            found.supplemental_groups_policy(),
            cri::SupplementalGroupsPolicy::Strict
        );
        assert_eq!(
            found.seccomp.unwrap().localhost_ref,
            "/data/seccomp/a/b.json"
        );
        assert_eq!(found.selinux_options.unwrap().level, "s0:c1,c2");
    }

    #[test]
    fn proc_is_masked_unless_asked_otherwise() {
        for (mode, masked) in [
            (json!(null), true),
            (json!("Default"), true),
            (json!("Unmasked"), false),
        ] {
            let found = context(
                &pod(json!({}), json!({}), json!({"procMount": mode})),
                &Image::default(),
            );
            assert_eq!(found.masked_paths.contains(&"/proc/kcore".into()), masked);
            assert_eq!(found.readonly_paths.contains(&"/proc/sys".into()), masked);
        }
    }
}
