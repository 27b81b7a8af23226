//! What is chosen for a pod's sandbox and must hold for all its containers: the runtime handler of its RuntimeClass, and the host IDs
//! of its user namespace (KEP-127).
//!
//! The choice is stored in the pod's directory. These files are also the list of ID ranges in use, so a range is free once its pod is gone.

use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use agent_protocol::cri;
use serde::{Deserialize, Serialize};
use types::pod::Pod;

use super::features::NodeFeatures;
use super::unsupported;
use crate::session::objects::Objects;
use crate::storage::volumes::PodDirs;

const FILE: &str = "isolation.json";
const IDS_PER_POD: u32 = 1 << 16;
/// The first block is the host's. The last one holds the ID -1, which the kernel refuses to map.
pub const DEFAULT_ID_POOL: Range<u32> = IDS_PER_POD..u32::MAX - IDS_PER_POD + 1;

/// Held from reading the ranges in use until the new one is stored.
static ALLOCATING: Mutex<()> = Mutex::new(());

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Isolation {
    /// Empty for the runtime's default.
    pub handler: String,
    /// The host's user and group ID of root in the pod. `None`: the pod is in the host's user namespace.
    pub first_host_id: Option<u32>,
}

impl Isolation {
    /// The default for a sandbox that an earlier release started.
    pub fn of_sandbox(dirs: &PodDirs) -> Self {
        read(dirs.root()).unwrap_or_default()
    }

    /// Chooses for a new sandbox, and stores the choice. A pod keeps its ID range.
    pub fn choose(
        pod: &Pod,
        dirs: &PodDirs,
        objects: &Objects,
        node: &NodeFeatures,
    ) -> Result<Self, String> {
        let mut chosen = Isolation::default();
        let class = &pod.spec.runtime_class_name;
        if !class.is_empty() {
            let class = objects.runtime_class(class).map_err(|it| it.to_string())?;
            chosen.handler = types::json::text(&class["handler"]).to_owned();
            if chosen.handler.is_empty() {
                return Err("the pod's RuntimeClass has no handler".to_owned());
            }
        }
        let lacking = unsupported::of_handler(pod, node.handler(&chosen.handler));
        if !lacking.is_empty() {
            let (handler, lacking) = (&chosen.handler, lacking.join("; "));
            return Err(format!("runtime handler {handler:?}: {lacking}"));
        }
        let _alone = ALLOCATING.lock().unwrap_or_else(PoisonError::into_inner);
        let before = Self::of_sandbox(dirs);
        if pod.spec.host_users == Some(false) {
            let free = || free_range(dirs, node.id_pool.clone()?);
            let full = "could not find an empty slot to allocate a user namespace; see the ranges of the user kubelet in /etc/subuid and /etc/subgid";
            chosen.first_host_id = Some(before.first_host_id.or_else(free).ok_or(full)?);
        }
        if chosen != before {
            crate::state_file::save(&dirs.root().join(FILE), &chosen)?;
        }
        Ok(chosen)
    }

    pub fn apply_to_sandbox(&self, config: &mut cri::PodSandboxConfig) {
        let linux = config.linux.as_mut();
        let context = linux.and_then(|it| it.security_context.as_mut());
        self.join(context.and_then(|it| it.namespace_options.as_mut()));
    }

    /// Volumes become ID-mapped mounts, so that files keep the owners that the pod sees, whichever range it has.
    pub fn apply_to_container(&self, config: &mut cri::ContainerConfig) {
        let linux = config.linux.as_mut();
        let context = linux.and_then(|it| it.security_context.as_mut());
        self.join(context.and_then(|it| it.namespace_options.as_mut()));
        for mount in &mut config.mounts {
            mount.uid_mappings = self.mappings();
            mount.gid_mappings = self.mappings();
        }
    }

    fn join(&self, namespaces: Option<&mut cri::NamespaceOption>) {
        if let Some(namespaces) = namespaces.filter(|_| self.first_host_id.is_some()) {
            namespaces.userns_options = Some(cri::UserNamespace {
                mode: cri::NamespaceMode::Pod.into(),
                uids: self.mappings(),
                gids: self.mappings(),
            });
        }
    }

    fn mappings(&self) -> Vec<cri::IdMapping> {
        Vec::from_iter(self.first_host_id.map(|host_id| cri::IdMapping {
            host_id,
            container_id: 0,
            length: IDS_PER_POD,
        }))
    }
}

fn read(pod_dir: &Path) -> Option<Isolation> {
    serde_json::from_slice(&fs::read(pod_dir.join(FILE)).ok()?).ok()
}

/// Ranges are aligned, so they cannot overlap even if the pool has changed.
fn free_range(dirs: &PodDirs, pool: Range<u32>) -> Option<u32> {
    let pods = fs::read_dir(dirs.root().parent()?).ok()?.flatten();
    let used: BTreeSet<u32> = pods
        .filter_map(|pod| read(&pod.path())?.first_host_id)
        .collect();
    (pool.start.div_ceil(IDS_PER_POD).max(1)..pool.end / IDS_PER_POD)
        .map(|block| block * IDS_PER_POD)
        .find(|first| !used.contains(first))
}

/// The host IDs for pods, from the texts of /etc/subuid and /etc/subgid. `None`: their entries for `kubelet` differ or are malformed.
pub fn id_pool(subuid: &str, subgid: &str) -> Option<Range<u32>> {
    let entry = |text: &str| {
        let entry = text.lines().find_map(|line| line.strip_prefix("kubelet:"));
        entry.map(|entry| entry.trim().to_owned())
    };
    match (entry(subuid), entry(subgid)) {
        (None, None) => Some(DEFAULT_ID_POOL),
        (Some(users), Some(groups)) if users == groups => {
            let (first, count) = users.split_once(':')?;
            let first: u32 = first.parse().ok()?;
            Some(first..first.saturating_add(count.parse().ok()?))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::HandlerFeatures;
    use crate::session::ObjectKey;
    use serde_json::{Value, json};

    fn choose(root: &Path, uid: &str, spec: Value) -> Result<Isolation, String> {
        let capable = HandlerFeatures {
            user_namespaces: true,
            ..HandlerFeatures::default()
        };
        let node = NodeFeatures {
            handlers: [(String::new(), capable)].into(),
            id_pool: id_pool("kubelet:100000:200000", "kubelet:100000:200000"),
            ..NodeFeatures::default()
        };
        let objects = Objects::default();
        let key = |name: &str| ObjectKey {
            resource: crate::session::objects::RUNTIME_CLASSES.into(),
            namespace: String::new(),
            name: name.into(),
        };
        objects.set(key("sandboxed"), Some(&json!({"handler": "runsc"})));
        objects.set(key("deleted"), None);
        let dirs = PodDirs::new(root, uid);
        fs::create_dir_all(dirs.root()).unwrap();
        let pod = Pod::parse(&json!({"spec": spec})).unwrap();
        let chosen = Isolation::choose(&pod, &dirs, &objects, &node)?;
        assert_eq!(Isolation::of_sandbox(&dirs), chosen);
        Ok(chosen)
    }

    #[test]
    fn a_pod_keeps_a_range_of_its_own_until_it_is_gone() {
        let root = tempfile::tempdir().unwrap();
        let first_id = |uid| {
            let chosen = choose(root.path(), uid, json!({"hostUsers": false}));
            chosen.map(|it| it.first_host_id.unwrap())
        };
        assert_eq!(first_id("a"), Ok(131_072));
        assert_eq!(first_id("b"), Ok(196_608));
        assert_eq!(first_id("a"), Ok(131_072));
        assert!(first_id("c").unwrap_err().contains("an empty slot"));
        fs::remove_dir_all(root.path().join("a")).unwrap();
        assert_eq!(first_id("c"), Ok(131_072));
        assert_eq!(id_pool("me:1:2", ""), Some(DEFAULT_ID_POOL));
        assert_eq!(id_pool("kubelet:65536:65536", ""), None);
    }

    #[test]
    fn the_runtime_class_names_the_handler() {
        let root = tempfile::tempdir().unwrap();
        for (class, host_users, expected) in [
            ("", true, Ok("")),
            ("sandboxed", true, Ok("runsc")),
            ("sandboxed", false, Err("\"runsc\": spec.hostUsers")),
            ("deleted", true, Err("\"deleted\" not found")),
            ("later", true, Err("has not arrived yet")),
        ] {
            let spec = json!({"runtimeClassName": class, "hostUsers": host_users});
            match (choose(root.path(), "u", spec), expected) {
                (Ok(chosen), Ok(handler)) => assert_eq!(chosen.handler, handler),
                (Err(error), Err(text)) => assert!(error.contains(text), "{error}"),
                other => panic!("{class}: {other:?}"),
            }
        }
    }

    #[test]
    fn a_container_and_its_mounts_get_the_mapping() {
        let context = cri::LinuxContainerSecurityContext {
            namespace_options: Some(cri::NamespaceOption::default()),
            ..Default::default()
        };
        let plain = cri::ContainerConfig {
            mounts: vec![cri::Mount::default()],
            linux: Some(cri::LinuxContainerConfig {
                security_context: Some(context),
                ..Default::default()
            }),
            ..Default::default()
        };
        let (mut config, mut isolation) = (plain.clone(), Isolation::default());
        isolation.apply_to_container(&mut config);
        assert_eq!(config, plain);
        isolation.first_host_id = Some(131_072);
        isolation.apply_to_container(&mut config);
        let expected = [cri::IdMapping {
            host_id: 131_072,
            container_id: 0,
            length: 65_536,
        }];
        assert_eq!(config.mounts[0].uid_mappings, expected);
        assert_eq!(config.mounts[0].gid_mappings, expected);
        let context = config.linux.unwrap().security_context.unwrap();
        let users = context.namespace_options.unwrap().userns_options.unwrap();
        assert_eq!(users.mode(), cri::NamespaceMode::Pod);
        assert_eq!(
            [users.uids, users.gids],
            [expected.to_vec(), expected.to_vec()]
        );
    }
}
