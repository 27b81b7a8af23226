//! CRI's security contexts of a sandbox and of a container. A field that the node cannot enforce is left out here, and keeps new pods
//! from starting (`runtime::unsupported`).

use agent_protocol::cri;
use agent_protocol::cri::security_profile::ProfileType;
use types::pod::{Container, Pod, Profile, SeLinuxOptions};

use super::namespaces;
use crate::runtime::Image;
use crate::runtime::features::NodeFeatures;

/// The user and group of the sandbox's process, as in Kubernetes' pause image.
const SANDBOX_ID: i64 = 65535;
const MAX_USER_ID: i64 = i32::MAX as i64;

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
    let mut containers = spec.all_containers();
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
        }),
        privileged: own.privileged,
        namespace_options: Some(namespaces(pod)),
        run_as_user: own.run_as_user.or(shared.run_as_user).map(id),
        run_as_group: own.run_as_group.or(shared.run_as_group).map(id),
        readonly_rootfs: own.read_only_root_filesystem,
        supplemental_groups: groups(pod),
        supplemental_groups_policy: groups_policy(pod).into(),
        no_new_privs: own.allow_privilege_escalation == Some(false) && !own.privileged,
        seccomp: Some(seccomp.map_or_else(
            || default_seccomp(node),
            |wanted| profile(wanted, in_seccomp_dir),
        )),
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

/// `runAsNonRoot`: refuses root, and a user name, which might be root's.
pub fn check_non_root(pod: &Pod, spec: &Container, image: &Image) -> Result<(), String> {
    let (own, shared) = (&spec.security_context, &pod.spec.security_context);
    if own.run_as_non_root.or(shared.run_as_non_root) != Some(true) {
        return Ok(());
    }
    let why = match (own.run_as_user.or(shared.run_as_user), image.uid) {
        (Some(0), _) => "container's runAsUser breaks non-root policy".to_owned(),
        (Some(_), _) | (None, Some(1..=MAX_USER_ID)) => return Ok(()),
        (None, None) if !image.username.is_empty() => format!(
            "container has runAsNonRoot and image has non-numeric user ({}), cannot verify user is non-root",
            image.username
        ),
        (None, None | Some(0)) => {
            "container has runAsNonRoot and image will run as root".to_owned()
        }
        // The runtime would cut it to 32 bits, which may give 0.
        (None, Some(uid)) => {
            format!("container has runAsNonRoot and image has an invalid user id ({uid})")
        }
    };
    let (meta, container) = (&pod.metadata, &spec.name);
    let pod = format!("{}_{}({})", meta.name, meta.namespace, meta.uid);
    Err(format!("{why} (pod: {pod:?}, container: {container})"))
}

fn default_seccomp(node: &NodeFeatures) -> cri::SecurityProfile {
    let kind = if node.options.seccomp_default {
        ProfileType::RuntimeDefault
    } else {
        ProfileType::Unconfined
    };
    cri::SecurityProfile {
        profile_type: kind.into(),
        localhost_ref: String::new(),
    }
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
mod tests;
