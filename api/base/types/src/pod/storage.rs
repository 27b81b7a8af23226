//! The storage that a pod writes to and that outlives it, for the rules that keep two pods from writing to one volume.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::references::{self, CLAIMS};
use super::{Pod, PodSpec, Volume};
use crate::json::{items, text};

/// The longest grace period of a pod whose object is gone, unless a recovery has removed it and it [`is_stateful`].
pub const REMOVED_GRACE_S: u32 = 30;

/// The types of `hostPath` that hold no data.
const WITHOUT_DATA: [&str; 2] = ["Socket", "CharDevice"];

/// A place for data. A path includes the mount's `subPath`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Storage {
    /// The name of a PersistentVolumeClaim in the pod's namespace.
    Claim(String),
    /// It is the same place only for pods on one node.
    HostPath(PathBuf),
    Nfs {
        server: String,
        path: PathBuf,
    },
}

impl Storage {
    /// Whether a write to one can reach the other: they are the same claim, or one path contains the other.
    pub fn overlaps(&self, other: &Storage) -> bool {
        match (self, other) {
            (Storage::Claim(name), Storage::Claim(other_name)) => name == other_name,
            (Storage::HostPath(path), Storage::HostPath(other_path)) => {
                are_nested(path, other_path)
            }
            (
                Storage::Nfs { server, path },
                Storage::Nfs {
                    server: other_server,
                    path: other_path,
                },
            ) => server == other_server && are_nested(path, other_path),
            _ => false,
        }
    }
}

impl fmt::Display for Storage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Storage::Claim(name) => write!(out, "the claim {name}"),
            Storage::HostPath(path) => write!(out, "the host path {}", path.display()),
            Storage::Nfs { server, path } => {
                write!(out, "the NFS path {server}:{}", path.display())
            }
        }
    }
}

fn are_nested(one: &Path, other: &Path) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

/// The storage that a container of the pod mounts writable, or uses as a block device. The claim of an ephemeral volume is named after
/// `pod_name`. A mount with a `subPathExpr` counts as one of the whole volume.
pub fn writable(spec: &PodSpec, pod_name: &str) -> Vec<Storage> {
    let mut found = BTreeSet::new();
    for container in spec.all_containers() {
        for volume in &spec.volumes {
            for mount in &container.volume_mounts {
                if mount.name == volume.name && !mount.read_only {
                    found.extend(of_volume(volume, &mount.sub_path, pod_name));
                }
            }

            let mut devices = container.volume_devices.iter();
            if devices.any(|device| device.name == volume.name) {
                found.extend(of_volume(volume, "", pod_name));
            }
        }
    }
    found.into_iter().collect()
}

/// `None` if the volume is read-only, or of a type whose data goes with the pod.
fn of_volume(volume: &Volume, sub_path: &str, pod_name: &str) -> Option<Storage> {
    let below = |root: &str| Path::new(root).join(sub_path).components().collect();

    if let Some(host_path) = &volume.host_path {
        let has_data = !WITHOUT_DATA.contains(&host_path.kind.as_str());
        return has_data.then(|| Storage::HostPath(below(&host_path.path)));
    }
    if let Some(nfs) = &volume.nfs {
        return (!nfs.read_only).then(|| Storage::Nfs {
            server: nfs.server.clone(),
            path: below(&nfs.path),
        });
    }

    let claim = volume.persistent_volume_claim.as_ref();
    if claim.is_some_and(|claim| claim.read_only) {
        return None;
    }
    volume.claim_name(pod_name).map(Storage::Claim)
}

/// The NFS servers to which the pod writes without a claim. After a recovery, each counts as a claim of this name, which no real claim can have.
pub fn nfs_claims(spec: &PodSpec) -> Vec<String> {
    let servers = writable(spec, "").into_iter().filter_map(|it| match it {
        Storage::Nfs { server, .. } => Some(format!("nfs:{server}")),
        Storage::Claim(_) | Storage::HostPath(_) => None,
    });
    Vec::from_iter(BTreeSet::from_iter(servers))
}

/// [`nfs_claims`] of a pod's JSON, which is parsed only if it has an NFS volume.
pub fn nfs_claims_of(pod: &Value) -> Vec<String> {
    if !items(&pod["spec"]["volumes"])
        .iter()
        .any(|it| it["nfs"].is_object())
    {
        return Vec::new();
    }
    Pod::parse(pod).map_or_default(|pod| nfs_claims(&pod.spec))
}

/// Whether the pod has a claim or a StatefulSet's identity.
pub fn is_stateful(pod: &Value) -> bool {
    let mut owners = items(&pod["metadata"]["ownerReferences"]).iter();
    if owners.any(|owner| owner["kind"] == "StatefulSet") {
        return true;
    }

    let references = references::sent_to_agent(pod, text(&pod["metadata"]["name"]));
    references.iter().any(|it| it.resource == CLAIMS)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The storage of a pod with one volume and one mount of it.
    fn mounted(mut volume: Value, mut mount: Value) -> Vec<Storage> {
        volume["name"] = json!("data");
        mount["name"] = json!("data");
        let spec = json!({"volumes": [volume], "containers": [{"volumeMounts": [mount]}]});
        writable(&Pod::parse(&json!({"spec": spec})).unwrap().spec, "db")
    }

    #[test]
    fn only_lasting_data_that_is_mounted_writable_counts() {
        let (plain, read_only) = (json!({}), json!({"readOnly": true}));
        let sub_path = json!({"subPath": "pg"});
        #[rustfmt::skip]
        let rows = [
            (json!({"persistentVolumeClaim": {"claimName": "c"}}), &sub_path, "the claim c"),
            (json!({"persistentVolumeClaim": {"claimName": "c"}}), &read_only, ""),
            (json!({"persistentVolumeClaim": {"claimName": "c", "readOnly": true}}), &plain, ""),
            (json!({"ephemeral": {}}), &plain, "the claim db-data"),
            (json!({"hostPath": {"path": "/srv//db/"}}), &plain, "the host path /srv/db"),
            (json!({"hostPath": {"path": "/srv"}}), &sub_path, "the host path /srv/pg"),
            (json!({"hostPath": {"path": "/run/a.sock", "type": "Socket"}}), &plain, ""),
            (json!({"nfs": {"server": "nas", "path": "/db"}}), &plain, "the NFS path nas:/db"),
            (json!({"nfs": {"server": "nas", "path": "/db", "readOnly": true}}), &plain, ""),
            (json!({"emptyDir": {}}), &plain, ""),
        ];
        for (volume, mount, expected) in rows {
            let found = mounted(volume.clone(), mount.clone());
            let found = String::from_iter(found.iter().map(Storage::to_string));
            assert_eq!(found, expected, "{volume} {mount}");
        }
    }

    #[test]
    fn paths_overlap_if_one_contains_the_other() {
        let host = |path: &str| Storage::HostPath(path.into());
        let nfs = |server: &str, path: &str| Storage::Nfs {
            server: server.into(),
            path: path.into(),
        };
        for (one, other, expected) in [
            (host("/srv/db"), host("/srv/db"), true),
            (host("/srv"), host("/srv/db"), true),
            (host("/srv/db"), host("/srv/db2"), false),
            (nfs("a", "/db"), nfs("a", "/db/wal"), true),
            (nfs("a", "/db"), nfs("b", "/db"), false),
            (nfs("a", "/db"), host("/db"), false),
        ] {
            assert_eq!(one.overlaps(&other), expected, "{one}, {other}");
            assert_eq!(other.overlaps(&one), expected, "{other}, {one}");
        }
    }
}
