//! What this node's kernel and container runtime can enforce. Detected once, when the agent starts.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::options::SecurityOptions;
use super::{HandlerFeatures, RuntimeStatus, isolation};
use crate::storage::volumes::{ImageSupport, MountSupport};

#[derive(Debug, Clone, Default)]
pub struct NodeFeatures {
    pub app_armor: bool,
    pub se_linux: bool,
    pub cgroup_v2: bool,
    pub handlers: BTreeMap<String, HandlerFeatures>,
    /// The host's user and group IDs for user namespaces. `None` if their configuration is invalid.
    pub id_pool: Option<Range<u32>>,
    /// Not detected: it depends on who runs the runtime.
    pub image_volumes: ImageSupport,
    /// Not detected: the agent's flags.
    pub options: SecurityOptions,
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
        let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
        NodeFeatures {
            app_armor: has_app_armor(),
            se_linux: has_se_linux(),
            cgroup_v2: Path::new("/sys/fs/cgroup/cgroup.controllers").exists(),
            handlers: runtime.handlers.clone(),
            id_pool: isolation::id_pool(&read("/etc/subuid"), &read("/etc/subgid")),
            image_volumes: ImageSupport::default(),
            options: SecurityOptions::default(),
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

    /// A handler that the runtime does not report has no features.
    pub fn handler(&self, name: &str) -> HandlerFeatures {
        self.handlers.get(name).copied().unwrap_or_default()
    }

    pub fn mount_support(&self, handler: &str) -> MountSupport {
        MountSupport {
            recursive_read_only_mounts: self.handler(handler).recursive_read_only_mounts,
            se_linux: self.se_linux,
            runtime_mounts_images: self.image_volumes == ImageSupport::Cri,
        }
    }

    /// The fields `features` and `runtimeHandlers` of the Node's status.
    pub fn node_status(&self) -> Value {
        let mut status =
            json!({"features": {"supplementalGroupsPolicy": self.supplemental_groups_policy}});
        let handlers = self.handlers.iter().map(|(name, has)| {
            json!({"name": name, "features": {
                "recursiveReadOnlyMounts": has.recursive_read_only_mounts,
                "userNamespaces": has.user_namespaces,
            }})
        });
        if !self.handlers.is_empty() {
            status["runtimeHandlers"] = handlers.collect();
        }
        status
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
