//! What a plugin's answer to `Allocate` adds to a container.

use std::collections::BTreeMap;

use agent_protocol::cri;
use agent_protocol::plugins::devices::ContainerAllocateResponse;
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Edits {
    env: BTreeMap<String, String>,
    /// The path in the container, the path on the host, and whether it is read-only.
    mounts: Vec<(String, String, bool)>,
    /// The same two paths, and the permissions.
    devices: Vec<(String, String, String)>,
    annotations: BTreeMap<String, String>,
    cdi_devices: Vec<String>,
}

impl From<ContainerAllocateResponse> for Edits {
    fn from(answer: ContainerAllocateResponse) -> Self {
        let (mounts, devices) = (answer.mounts.into_iter(), answer.devices.into_iter());
        Edits {
            env: answer.envs.into_iter().collect(),
            mounts: mounts
                .map(|it| (it.container_path, it.host_path, it.read_only))
                .collect(),
            devices: devices
                .map(|it| (it.container_path, it.host_path, it.permissions))
                .collect(),
            annotations: answer.annotations.into_iter().collect(),
            cdi_devices: answer.cdi_devices.into_iter().map(|it| it.name).collect(),
        }
    }
}

impl Edits {
    /// What the container already has under the same name or path stays.
    pub fn apply(self, config: &mut cri::ContainerConfig) {
        for (key, value) in self.env {
            if config.envs.iter().all(|held| held.key != key) {
                config.envs.push(cri::KeyValue { key, value });
            }
        }
        for (container_path, host_path, readonly) in self.mounts {
            let mut held = config.mounts.iter();
            if held.all(|held| held.container_path != container_path) {
                config.mounts.push(cri::Mount {
                    container_path,
                    host_path,
                    readonly,
                    ..Default::default()
                });
            }
        }
        for (container_path, host_path, permissions) in self.devices {
            let mut held = config.devices.iter();
            if held.all(|held| held.container_path != container_path) {
                config.devices.push(cri::Device {
                    container_path,
                    host_path,
                    permissions,
                });
            }
        }
        for (key, value) in self.annotations {
            config.annotations.entry(key).or_insert(value);
        }
        for name in self.cdi_devices {
            if config.cdi_devices.iter().all(|held| held.name != name) {
                config.cdi_devices.push(cri::CdiDevice { name });
            }
        }
    }
}
