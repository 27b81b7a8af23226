//! Finds the fields of a pod that restrict it and that this node cannot enforce. Such a pod is rejected where the kubelet rejects it,
//! and otherwise gets no sandbox. Pure.

use std::path::{Component, Path};

use types::pod::{APPARMOR_ANNOTATION, Container, Pod, Profile, SeLinuxOptions};

use super::features::NodeFeatures;
use super::{HandlerFeatures, sysctls};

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
    // A RuntimeClass's handler is checked when the sandbox is created.
    if pod.spec.runtime_class_name.is_empty() {
        check.found.extend(of_handler(pod, node.handler("")));
    }
    check.found
}

/// As `fields`, for the features that differ by runtime handler.
pub fn of_handler(pod: &Pod, handler: HandlerFeatures) -> Vec<String> {
    let mut found = Vec::new();
    if pod.spec.host_users == Some(false) && !handler.user_namespaces {
        let cause = "user namespaces need containerd 2.0, runc 1.2 and Linux 6.3 or later";
        found.push(format!("spec.hostUsers: {cause}"));
    }
    for (path, container) in containers(pod) {
        found.extend(of_mounts(container, &path, handler));
    }
    found
}

/// As `fields`, for a container that was added to the running pod. Empty for any other.
pub fn of_ephemeral(
    pod: &Pod,
    container: &Container,
    node: &NodeFeatures,
    handler: HandlerFeatures,
) -> Vec<String> {
    let mut added = pod.spec.ephemeral_containers.iter();
    let Some(index) = added.position(|added| added.name == container.name) else {
        return Vec::new();
    };
    let path = format!("spec.ephemeralContainers[{index}]");
    let found = of_mounts(container, &path, handler);
    let mut check = Check { pod, node, found };
    check.container(container, &path);
    check.found
}

/// The reason and message with which the kubelet fails such a pod instead of admitting it.
pub fn rejection(pod: &Pod, node: &NodeFeatures) -> Option<(&'static str, String)> {
    let (context, allowed) = (
        &pod.spec.security_context,
        &node.options.allowed_unsafe_sysctls,
    );
    let mut wanted = context.sysctls.iter();
    if let Some(why) = wanted.find_map(|sysctl| sysctls::refusal(sysctl, &pod.spec, allowed)) {
        return Some(("SysctlForbidden", format!("forbidden sysctl: {why}")));
    }
    let is_confined = |container: &Container| {
        let own = container.security_context.app_armor_profile.clone();
        own.or_else(|| pod.annotated_app_armor_profile(container))
            .or_else(|| context.app_armor_profile.clone())
            .is_some_and(|profile| profile.kind != "Unconfined")
    };
    if !node.app_armor && containers(pod).any(|(_, container)| is_confined(container)) {
        let message = "Cannot enforce AppArmor: AppArmor is not enabled on the host";
        return Some(("AppArmor", message.to_owned()));
    }
    if context.supplemental_groups_policy == "Strict" && !node.supplemental_groups_policy {
        let message = "SupplementalGroupsPolicy=Strict is not supported in this node";
        return Some(("SupplementalGroupsPolicyNotSupported", message.to_owned()));
    }
    None
}

/// Whether the pod asks for an SELinux label that restricts it, and runs without one, as under the kubelet.
pub fn ignores_se_linux(pod: &Pod, node: &NodeFeatures) -> bool {
    // `spc_t` is the unconfined type, and charts often set `{}`. The level `s0` only gives up the categories that keep pods apart.
    let restricts = |options: &SeLinuxOptions| {
        let has_label = [&options.user, &options.role, &options.kind]
            .iter()
            .any(|part| !part.is_empty());
        options.kind != "spc_t" && (has_label || !matches!(options.level.as_str(), "" | "s0"))
    };
    let of_containers = pod
        .spec
        .all_containers()
        .flat_map(|it| &it.security_context.se_linux_options);
    !node.se_linux
        && of_containers
            .chain(&pod.spec.security_context.se_linux_options)
            .any(restricts)
}

fn of_mounts(container: &Container, path: &str, handler: HandlerFeatures) -> Vec<String> {
    let cause = "Enabled needs containerd 2.0, runc 1.1 and Linux 5.12 or later";
    let mounts = container.volume_mounts.iter().enumerate();
    mounts
        .filter(|(_, it)| {
            it.recursive_read_only == "Enabled" && !handler.recursive_read_only_mounts
        })
        .map(|(index, _)| format!("{path}.volumeMounts[{index}].recursiveReadOnly: {cause}"))
        .collect()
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

        self.seccomp(context.seccomp_profile.as_ref(), "spec.securityContext");
        let allowed = &self.node.options.allowed_unsafe_sysctls;
        for (index, sysctl) in context.sysctls.iter().enumerate() {
            if let Some(cause) = sysctls::refusal(sysctl, spec, allowed) {
                self.add(&format!("spec.securityContext.sysctls[{index}]"), &cause);
            }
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

        self.seccomp(context.seccomp_profile.as_ref(), &context_path);
    }

    fn app_armor(&mut self, profile: Option<&Profile>, path: &str) {
        if !self.node.app_armor && profile.is_some_and(|profile| profile.kind != "Unconfined") {
            self.add(path, "AppArmor is not enabled on this node");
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
}

#[cfg(test)]
mod tests;
