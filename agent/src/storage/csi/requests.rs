//! A pod's CSI volume, the kubelet's paths for it, and the requests that its driver gets. Pure.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use agent_protocol::plugins::csi::{
    AccessMode, Capability, Empty, Mode, MountVolume, NodePublishVolumeRequest,
    NodeStageVolumeRequest, VolumeCapability,
};
use serde_json::Value;
use sha2::{Digest, Sha256};
use types::json::{entries, items, text};
use types::pod::{Pod, Volume};

use super::records::Record;
use super::server::Details;

pub(super) const PLUGIN_DIR: &str = "plugins/kubernetes.io/csi";
const TOKENS_KEY: &str = "csi.storage.k8s.io/serviceAccount.tokens";

/// What an inline volume or a PersistentVolume says.
#[derive(Debug, Default)]
pub(super) struct Source {
    pub spec_name: String,
    pub driver: String,
    pub handle: String,
    pub is_inline: bool,
    pub is_block: bool,
    pub is_read_only: bool,
    fs_type: String,
    attributes: HashMap<String, String>,
    mount_options: Vec<String>,
    access_modes: Vec<String>,
}

impl Source {
    /// `persistent` is the PersistentVolume of the volume's claim, or null. None if no CSI driver has the volume.
    pub fn of(pod: &Pod, volume: &Volume, persistent: &Value) -> Option<Self> {
        if let Some(inline) = &volume.csi {
            let digest = hex::encode(Sha256::digest(format!(
                "{}{}",
                pod.metadata.uid, volume.name
            )));
            return Some(Source {
                spec_name: volume.name.clone(),
                driver: inline.driver.clone(),
                handle: format!("csi-{digest}"),
                is_inline: true,
                is_read_only: inline.read_only,
                fs_type: inline.fs_type.clone(),
                attributes: inline.volume_attributes.clone().into_iter().collect(),
                ..Source::default()
            });
        }
        let (source, spec) = (types::csi::source(persistent)?, &persistent["spec"]);
        let strings = |list: &Value| -> Vec<String> {
            items(list).iter().map(|it| text(it).to_owned()).collect()
        };
        // A claim that the pod names twice is published once, at one path.
        let claim = |volume: &Volume| volume.claim_name(&pod.metadata.name);
        let volumes = pod.spec.volumes.iter();
        let mut uses = volumes.filter(|other| claim(other) == claim(volume));
        Some(Source {
            spec_name: text(&persistent["metadata"]["name"]).to_owned(),
            driver: text(&source["driver"]).to_owned(),
            handle: text(&source["volumeHandle"]).to_owned(),
            is_inline: false,
            is_block: spec["volumeMode"] == "Block",
            is_read_only: uses.all(is_read_only),
            fs_type: text(&source["fsType"]).to_owned(),
            attributes: string_map(&source["volumeAttributes"]),
            mount_options: strings(&spec["mountOptions"]),
            access_modes: strings(&spec["accessModes"]),
        })
    }

    pub fn target_path(&self, root: &Path, pod_uid: &str) -> PathBuf {
        let name = &self.spec_name;
        root.join(if self.is_block {
            format!("{PLUGIN_DIR}/volumeDevices/publish/{name}/{pod_uid}")
        } else {
            format!("pods/{pod_uid}/volumes/kubernetes.io~csi/{name}/mount")
        })
    }

    pub fn staging_path(&self, root: &Path) -> PathBuf {
        let digest = hex::encode(Sha256::digest(&self.handle));
        root.join(PLUGIN_DIR).join(if self.is_block {
            format!("volumeDevices/staging/{}", self.spec_name)
        } else {
            format!("{}/{digest}/globalmount", self.driver)
        })
    }

    pub fn lifecycle_mode(&self) -> &'static str {
        if self.is_inline {
            "Ephemeral"
        } else {
            "Persistent"
        }
    }

    /// `driver` is the CSIDriver, or null.
    pub fn check_lifecycle_mode(&self, driver: &Value) -> Result<(), String> {
        let (mode, modes) = (
            self.lifecycle_mode(),
            items(&driver["spec"]["volumeLifecycleModes"]),
        );
        let why = match modes {
            [] if !self.is_inline => return Ok(()),
            _ if modes.iter().any(|listed| listed == mode) => return Ok(()),
            _ if driver.is_null() => "no CSIDriver object".to_owned(),
            _ => format!("only supports {:?}", Vec::from_iter(modes.iter().map(text))),
        };
        let name = &self.driver;
        Err(format!(
            "volume mode {mode:?} not supported by driver {name} ({why})"
        ))
    }
}

pub(super) fn is_read_only(volume: &Volume) -> bool {
    let claim = volume.persistent_volume_claim.as_ref();
    claim.is_some_and(|it| it.read_only) || volume.csi.as_ref().is_some_and(|it| it.read_only)
}

fn string_map(object: &Value) -> HashMap<String, String> {
    let pairs = entries(object).map(|(key, value)| (key.clone(), text(value).to_owned()));
    pairs.collect()
}

pub(super) fn path_text(path: Option<&PathBuf>) -> String {
    path.map_or_default(|path| path.to_string_lossy().into_owned())
}

/// Everything that the requests for one volume of one pod are made from.
pub(super) struct Requests<'a> {
    pub pod: &'a Pod,
    pub source: &'a Source,
    pub details: &'a Details,
    pub capabilities: &'a [Capability],
}

impl Requests<'_> {
    pub fn has(&self, capability: Capability) -> bool {
        self.capabilities.contains(&capability)
    }

    pub fn stage(&self, record: &Record) -> Result<NodeStageVolumeRequest, String> {
        Ok(NodeStageVolumeRequest {
            volume_id: self.source.handle.clone(),
            publish_context: self.publish_context(),
            staging_target_path: path_text(record.staging.as_ref()),
            volume_capability: Some(self.capability()),
            secrets: self.details.secret("nodeStageSecretRef")?,
            volume_context: self.source.attributes.clone(),
        })
    }

    pub fn publish(
        &self,
        record: &Record,
        tokens: Option<String>,
    ) -> Result<NodePublishVolumeRequest, String> {
        let (driver, metadata) = (&self.details.driver["spec"], &self.pod.metadata);
        let mut secrets = self.details.secret("nodePublishSecretRef")?;
        let mut context = self.source.attributes.clone();
        if driver["podInfoOnMount"] == true {
            for (key, value) in [
                ("pod.name", &metadata.name),
                ("pod.namespace", &metadata.namespace),
                ("pod.uid", &metadata.uid),
                ("serviceAccount.name", &self.pod.spec.service_account_name),
                ("ephemeral", &self.source.is_inline.to_string()),
            ] {
                context.insert(format!("csi.storage.k8s.io/{key}"), value.clone());
            }
        }
        let tokens = tokens.map(|tokens| (TOKENS_KEY.to_owned(), tokens));
        if driver["serviceAccountTokenInSecrets"] == true {
            secrets.extend(tokens)
        } else {
            context.extend(tokens)
        }
        Ok(NodePublishVolumeRequest {
            volume_id: self.source.handle.clone(),
            publish_context: self.publish_context(),
            staging_target_path: path_text(record.staging.as_ref()),
            target_path: path_text(Some(&record.target)),
            volume_capability: Some(self.capability()),
            readonly: self.source.is_read_only,
            secrets,
            volume_context: context,
        })
    }

    fn publish_context(&self) -> HashMap<String, String> {
        string_map(&self.details.attachment["status"]["attachmentMetadata"])
    }

    pub fn capability(&self) -> VolumeCapability {
        let source = self.source;
        let tells_writers_apart = self.has(Capability::SingleNodeMultiWriter);
        let mode = match source.access_modes.first().map(String::as_str) {
            Some("ReadOnlyMany") => Mode::MultiNodeReaderOnly,
            Some("ReadWriteMany") => Mode::MultiNodeMultiWriter,
            _ if !tells_writers_apart => Mode::SingleNodeWriter,
            Some("ReadWriteOncePod") => Mode::SingleNodeSingleWriter,
            _ => Mode::SingleNodeMultiWriter,
        };
        let group = self.pod.spec.security_context.fs_group;
        let group = group.filter(|_| self.has(Capability::VolumeMountGroup));
        VolumeCapability {
            block: source.is_block.then_some(Empty {}),
            mount: (!source.is_block).then(|| MountVolume {
                fs_type: source.fs_type.clone(),
                mount_flags: source.mount_options.clone(),
                volume_mount_group: group.map_or_default(|it| it.to_string()),
            }),
            access_mode: Some(AccessMode { mode: mode.into() }),
        }
    }

    /// Whether the agent gives the volume's files to the pod's `fsGroup`, by the driver's `fsGroupPolicy`.
    pub fn applies_fs_group(&self) -> bool {
        let source = self.source;
        if source.is_block || source.is_read_only || self.has(Capability::VolumeMountGroup) {
            return false;
        }
        let mut modes = source.access_modes.iter();
        let is_exclusive = source.is_inline || modes.any(|it| it.starts_with("ReadWriteOnce"));
        match text(&self.details.driver["spec"]["fsGroupPolicy"]) {
            "None" => false,
            "File" => true,
            _ => is_exclusive && !source.fs_type.is_empty(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn access_modes_and_fs_group_follow_the_driver() {
        use Capability::{SingleNodeMultiWriter as Writers, Unknown, VolumeMountGroup as Group};
        let claim = json!({"name": "v", "persistentVolumeClaim": {"claimName": "c"}});
        let spec = json!({"securityContext": {"fsGroup": 7}, "volumes": [claim]});
        let pod = Pod::parse(&json!({"metadata": {}, "spec": spec})).unwrap();
        for (mode, fs_type, policy, capability, expected) in [
            (
                "ReadWriteOnce",
                "ext4",
                "",
                Unknown,
                (Mode::SingleNodeWriter, true, ""),
            ),
            (
                "ReadWriteOnce",
                "",
                "",
                Writers,
                (Mode::SingleNodeMultiWriter, false, ""),
            ),
            (
                "ReadWriteOncePod",
                "xfs",
                "",
                Writers,
                (Mode::SingleNodeSingleWriter, true, ""),
            ),
            (
                "ReadWriteOncePod",
                "xfs",
                "None",
                Unknown,
                (Mode::SingleNodeWriter, false, ""),
            ),
            (
                "ReadWriteMany",
                "nfs",
                "",
                Unknown,
                (Mode::MultiNodeMultiWriter, false, ""),
            ),
            (
                "ReadWriteMany",
                "",
                "File",
                Writers,
                (Mode::MultiNodeMultiWriter, true, ""),
            ),
            (
                "ReadOnlyMany",
                "",
                "File",
                Group,
                (Mode::MultiNodeReaderOnly, false, "7"),
            ),
        ] {
            let volume =
                json!({"spec": {"accessModes": [mode], "csi": {"driver": "d", "fsType": fs_type}}});
            let requests = Requests {
                pod: &pod,
                source: &Source::of(&pod, &pod.spec.volumes[0], &volume).unwrap(),
                details: &Details {
                    driver: json!({"spec": {"fsGroupPolicy": policy}}),
                    ..Details::default()
                },
                capabilities: &[capability],
            };
            let asked = requests.capability();
            let group = asked.mount.unwrap().volume_mount_group;
            let found = (
                asked.access_mode.unwrap().mode(),
                requests.applies_fs_group(),
                &*group,
            );
            assert_eq!(found, expected, "{mode} {fs_type} {policy}");
        }
    }
}
