//! What this node's kernel and container runtime can enforce. Detected once, when the agent starts.

use std::fs;
use std::path::{Path, PathBuf};

use super::RuntimeStatus;

#[derive(Debug, Clone, Default)]
pub struct NodeFeatures {
    pub app_armor: bool,
    pub se_linux: bool,
    pub cgroup_v2: bool,
    pub recursive_read_only_mounts: bool,
    pub supplemental_groups_policy: bool,
    /// The snapshotter copies the whole image for each container, so a writable layer's size includes the image.
    pub layers_include_image: bool,
    /// `Localhost` seccomp profiles are named relative to it.
    pub seccomp_dir: PathBuf,
    /// Each CPU's `thermal_throttle` directory in /sys: a side channel that containers must not see.
    pub thermal_throttle_dirs: Vec<String>,
}

impl NodeFeatures {
    pub fn detect(runtime: &RuntimeStatus, snapshotter: &str, data_dir: &Path) -> Self {
        let cpus = fs::read_dir("/sys/devices/system/cpu")
            .into_iter()
            .flatten()
            .flatten();
        NodeFeatures {
            app_armor: has_app_armor(),
            se_linux: has_se_linux(),
            cgroup_v2: Path::new("/sys/fs/cgroup/cgroup.controllers").exists(),
            recursive_read_only_mounts: runtime.recursive_read_only_mounts,
            supplemental_groups_policy: runtime.supplemental_groups_policy,
            layers_include_image: snapshotter == "native",
            seccomp_dir: data_dir.join("seccomp"),
            thermal_throttle_dirs: cpus
                .map(|cpu| cpu.path().join("thermal_throttle"))
                .filter(|dir| dir.exists())
                .map(|dir| dir.to_string_lossy().into_owned())
                .collect(),
        }
    }
}

/// The conditions under which containerd applies AppArmor profiles.
fn has_app_armor() -> bool {
    let enabled = fs::read_to_string("/sys/module/apparmor/parameters/enabled");
    enabled.is_ok_and(|text| text.starts_with('Y'))
        && Path::new("/sys/kernel/security/apparmor").exists()
        && Path::new("/sbin/apparmor_parser").exists()
        && std::env::var_os("container").is_none_or(|value| value.is_empty())
}

/// SELinux is enabled, and the policy for containers (the package container-selinux) is installed.
pub fn has_se_linux() -> bool {
    Path::new("/sys/fs/selinux/enforce").exists()
        && Path::new("/usr/share/containers/selinux/contexts").exists()
}
