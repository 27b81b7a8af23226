//! The security contexts of a pod and of its containers.

use serde::Deserialize;

use super::{Container, Pod};

/// Followed by a container's name. Deprecated in favour of `appArmorProfile`.
pub const APPARMOR_ANNOTATION: &str = "container.apparmor.security.beta.kubernetes.io/";

impl Pod {
    /// The profile that the container's AppArmor annotation names.
    pub fn annotated_app_armor_profile(&self, container: &Container) -> Option<Profile> {
        let key = format!("{APPARMOR_ANNOTATION}{}", container.name);
        let (kind, name) = match self.metadata.annotations.get(&key)?.as_str() {
            "" => return None,
            "runtime/default" => ("RuntimeDefault", ""),
            "unconfined" => ("Unconfined", ""),
            other => ("Localhost", other.trim_prefix("localhost/")),
        };
        Some(Profile {
            kind: kind.to_owned(),
            localhost_profile: name.to_owned(),
        })
    }
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PodSecurityContext {
    pub run_as_user: Option<i64>,
    pub run_as_group: Option<i64>,
    pub run_as_non_root: Option<bool>,
    pub fs_group: Option<i64>,
    pub fs_group_change_policy: String,
    pub supplemental_groups: Vec<i64>,
    pub supplemental_groups_policy: String,
    pub sysctls: Vec<Sysctl>,
    pub seccomp_profile: Option<Profile>,
    pub app_armor_profile: Option<Profile>,
    pub se_linux_options: Option<SeLinuxOptions>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Sysctl {
    pub name: String,
    pub value: String,
}

impl Sysctl {
    /// The name with dots as separators. In a name whose first separator is a slash, dots and slashes have swapped roles.
    pub fn dotted_name(&self) -> String {
        if self.name.chars().find(|c| matches!(c, '.' | '/')) != Some('/') {
            return self.name.clone();
        }
        let swap = |c| match c {
            '/' => '.',
            '.' => '/',
            other => other,
        };
        self.name.chars().map(swap).collect()
    }
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct SeLinuxOptions {
    pub user: String,
    pub role: String,
    #[serde(rename = "type")]
    pub kind: String,
    pub level: String,
}

/// A seccomp or AppArmor profile.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Profile {
    #[serde(rename = "type")]
    pub kind: String,
    pub localhost_profile: String,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SecurityContext {
    pub run_as_user: Option<i64>,
    pub run_as_group: Option<i64>,
    pub run_as_non_root: Option<bool>,
    pub privileged: bool,
    pub read_only_root_filesystem: bool,
    pub allow_privilege_escalation: Option<bool>,
    pub capabilities: Capabilities,
    pub proc_mount: String,
    pub seccomp_profile: Option<Profile>,
    pub app_armor_profile: Option<Profile>,
    pub se_linux_options: Option<SeLinuxOptions>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Capabilities {
    pub add: Vec<String>,
    pub drop: Vec<String>,
}
