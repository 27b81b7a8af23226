//! Claims and the directories of built-in volumes, in a temporary data directory.

use std::assert_matches;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

use serde_json::json;
use types::local_volume;

use super::*;
use crate::proto::{VolumeAction, VolumeOrder};
use crate::session::ObjectKey;
use crate::storage::volumes::tests::MountRoot;
use crate::storage::volumes::{MountSupport, clean_up, devices, mounts, unmount_below};

const ID: &str = "0f8fad5b-d9cb-469f-a165-70867728950e";

struct Node {
    data: tempfile::TempDir,
    local: LocalVolumes,
    claim: Value,
    volume: Value,
    pod: Value,
}

impl Node {
    fn new() -> Self {
        let data = tempfile::tempdir().unwrap();
        let name = format!("pvc-{ID}");
        Node {
            local: LocalVolumes::new(data.path()),
            data,
            claim: json!({"metadata": {"uid": ID}, "spec": {"volumeName": name}, "status": {"phase": "Bound"}}),
            volume: json!({"metadata": {"name": name}, "spec": {"claimRef": {"uid": ID}, "csi": local_volume::source(ID, "a")}}),
            pod: json!({"metadata": {"name": "p", "namespace": "d", "uid": "u"}, "spec": {
                "containers": [{"name": "c", "volumeMounts": [{"name": "v", "mountPath": "/data"}]}],
                "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "p-v"}}],
            }}),
        }
    }

    fn order(&self, id: &str, action: VolumeAction) -> Result<bool, VolumeError> {
        self.local.carry_out(&VolumeOrder {
            id: id.to_owned(),
            action: action.into(),
            ..VolumeOrder::default()
        })
    }

    fn with_source(mut self, field: &str, source: Value) -> Self {
        self.volume["spec"] = json!({"claimRef": {"uid": ID}, field: source});
        self
    }

    fn prepare(&self, dirs: &PodDirs) -> Result<Pod, String> {
        let objects = Objects::default();
        let volume_name = text(&self.volume["metadata"]["name"]);
        for (resource, namespace, name, object) in [
            ("persistentvolumeclaims", "d", "p-v", &self.claim),
            ("persistentvolumes", "", volume_name, &self.volume),
        ] {
            let key = ObjectKey {
                resource: resource.into(),
                namespace: namespace.into(),
                name: name.into(),
            };
            objects.set(key, Some(object));
        }
        let pod = Pod::parse(&self.pod).unwrap();
        prepare_claims(dirs, &pod, &objects, &self.local).map_err(|error| error.to_string())?;
        Ok(pod)
    }

    /// Starts and removes a pod. Returns its container's mount: the host path, and whether it is read-only.
    fn mount(&self) -> Result<(PathBuf, bool), String> {
        let dirs = PodDirs::new(&self.data.path().join("pods"), "u");
        let pod = self.prepare(&dirs)?;
        let (container, support) = (&pod.spec.containers[0], MountSupport::default());
        let found = mounts(&pod, container, 0, &dirs, &support, &[]).unwrap();
        clean_up(&dirs).unwrap();
        Ok((found[0].host_path.clone().into(), found[0].readonly))
    }
}

#[test]
fn a_directory_lives_from_one_order_to_the_other() {
    let mut node = Node::new();
    assert!(!node.order(ID, VolumeAction::Check).unwrap());
    assert!(node.order(ID, VolumeAction::Create).unwrap());
    let (path, read_only) = node.mount().unwrap();
    assert_eq!(path, node.data.path().join("volumes").join(ID));
    assert!(!read_only);
    fs::write(path.join("file"), "data").unwrap();
    let outside = node.data.path().join("outside");
    fs::create_dir_all(outside.join("kept")).unwrap();
    symlink(&outside, path.join("link")).unwrap();

    assert!(node.order(ID, VolumeAction::Create).unwrap());
    node.pod["spec"]["volumes"][0]["persistentVolumeClaim"]["readOnly"] = json!(true);
    assert_eq!(node.mount(), Ok((path.clone(), true)));
    assert!(path.join("file").exists());

    for id in ["", ".", "../outside", outside.to_str().unwrap()] {
        let refused = node.order(id, VolumeAction::Delete);
        assert!(matches!(refused, Err(VolumeError::Escapes(_))), "{id}");
    }
    for _ in 0..2 {
        assert!(!node.order(ID, VolumeAction::Delete).unwrap());
    }
    assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 0);
    assert!(outside.join("kept").exists());
    assert!(node.mount().unwrap_err().contains("its data is not here"));
    assert!(!path.exists());
}

#[test]
fn local_and_host_path_volumes_are_mounted() {
    let disk = tempfile::tempdir().unwrap();
    let (present, new) = (disk.path().to_owned(), disk.path().join("new"));
    let mount = |field, source| Node::new().with_source(field, source).mount();
    let refused = mount("local", json!({"path": new})).unwrap_err();
    assert!(
        refused.contains("is not a directory on this node"),
        "{refused}"
    );
    assert_eq!(
        mount("local", json!({"path": present})),
        Ok((present, false))
    );
    assert!(mount("hostPath", json!({"path": new, "type": "Directory"})).is_err());
    let created = mount(
        "hostPath",
        json!({"path": new, "type": "DirectoryOrCreate"}),
    );
    assert_eq!(created, Ok((new, false)));
}

#[test]
fn a_claim_that_cannot_be_mounted_says_why() {
    type Change = fn(&mut Node);
    let rows: [(Change, &str); 9] = [
        (
            |it| it.claim["status"]["phase"] = json!("Pending"),
            "is not bound",
        ),
        (
            |it| it.claim["status"]["phase"] = json!("Lost"),
            "lost its volume",
        ),
        (
            |it| it.claim["metadata"]["deletionTimestamp"] = json!("x"),
            "being deleted",
        ),
        (
            |it| it.claim["metadata"]["uid"] = json!("other"),
            "not bound to it",
        ),
        (
            |it| it.pod["spec"]["volumes"][0] = json!({"name": "v", "ephemeral": {}}),
            "not created for this pod",
        ),
        (
            |it| it.volume["spec"] = json!({"claimRef": {"uid": ID}, "fc": {}}),
            "the source fc is not supported",
        ),
        (
            |it| it.volume["spec"]["volumeMode"] = json!("Block"),
            "Block is not supported",
        ),
        (
            |it| it.volume["spec"]["mountOptions"] = json!(["noexec"]),
            "mountOptions are not",
        ),
        (
            |it| State::Requested.write_to(&mut it.volume),
            "has not arrived yet",
        ),
    ];
    for (change, expected) in rows {
        let mut node = Node::new();
        node.order(ID, VolumeAction::Create).unwrap();
        change(&mut node);
        let refused = node.mount().unwrap_err();
        assert!(refused.contains(expected), "{expected}: {refused}");
    }
}

#[test]
#[ignore = "system"]
fn an_ephemeral_volume_is_given_to_the_fs_group() {
    let mut node = Node::new();
    node.order(ID, VolumeAction::Create).unwrap();
    let path = node.local.path(ID).unwrap();
    let (file, outside) = (path.join("dir/file"), node.data.path().join("outside"));
    fs::create_dir(path.join("dir")).unwrap();
    let write_private = |file: &Path| {
        fs::write(file, "").unwrap();
        fs::set_permissions(file, fs::Permissions::from_mode(0o400)).unwrap();
    };
    write_private(&file);
    write_private(&outside);
    symlink(&outside, path.join("link")).unwrap();
    let shown = |path: &Path| {
        let own = fs::metadata(path).unwrap();
        (own.gid(), own.mode() & 0o7777)
    };
    node.claim["metadata"]["ownerReferences"] = json!([{"uid": "u", "controller": true}]);
    node.pod["spec"]["volumes"][0] = json!({"name": "v", "ephemeral": {}});
    node.pod["spec"]["securityContext"] =
        json!({"fsGroup": 70, "fsGroupChangePolicy": "OnRootMismatch"});
    node.mount().unwrap();
    assert_eq!(shown(&path), (70, 0o2777));
    assert_eq!(shown(&file), (70, 0o660));
    assert_eq!(shown(&outside), (0, 0o400));

    write_private(&file);
    node.mount().unwrap();
    assert_eq!(shown(&file), (70, 0o400));
    node.pod["spec"]["securityContext"] = json!({"fsGroup": 70});
    node.mount().unwrap();
    assert_eq!(shown(&file), (70, 0o660));
}

#[test]
#[ignore = "system"]
fn a_volume_with_options_is_mounted_again_after_a_reboot() {
    let root = MountRoot::new();
    let (disk, dirs) = (root.path().join("disk"), PodDirs::new(root.path(), "u"));
    fs::create_dir(&disk).unwrap();
    fs::write(disk.join("file"), "data").unwrap();
    let mut node = Node::new().with_source("local", json!({"path": disk}));
    node.volume["spec"]["mountOptions"] = json!(["ro"]);
    for _ in 0..2 {
        let pod = node.prepare(&dirs).unwrap();
        let (container, support) = (&pod.spec.containers[0], MountSupport::default());
        let mount = || mounts(&pod, container, 0, &dirs, &support, &[]);
        let file = Path::new(&mount().unwrap()[0].host_path).join("file");
        assert_eq!(fs::read_to_string(&file).unwrap(), "data");
        assert!(fs::write(&file, "").is_err());
        unmount_below(dirs.root()).unwrap();
        assert_matches!(mount(), Err(VolumeError::NotMounted(_)));
    }
    node.prepare(&dirs).unwrap();
    clean_up(&dirs).unwrap();
    assert!(disk.join("file").exists());
}

#[test]
#[ignore = "system"]
fn a_block_volume_is_a_device_and_no_mount() {
    let root = MountRoot::new();
    let (disk, dirs) = (root.path().join("disk"), PodDirs::new(root.path(), "u"));
    let mut node = Node::new().with_source("local", json!({"path": disk}));
    node.volume["spec"]["volumeMode"] = json!("Block");
    node.pod["spec"]["containers"][0]["volumeDevices"] =
        json!([{"name": "v", "devicePath": "/dev/x"}]);
    let refused = node.prepare(&dirs).unwrap_err();
    assert!(refused.contains("is not a block device"), "{refused}");
    // Device number 0 belongs to no driver.
    let (kind, mode) = (
        nix::sys::stat::SFlag::S_IFBLK,
        nix::sys::stat::Mode::S_IRUSR,
    );
    nix::sys::stat::mknod(&disk, kind, mode, 0).unwrap();
    let pod = node.prepare(&dirs).unwrap();
    let container = &pod.spec.containers[0];
    let expected = agent_protocol::cri::Device {
        container_path: "/dev/x".into(),
        host_path: disk.to_str().unwrap().into(),
        permissions: "mrw".into(),
    };
    assert_eq!(devices(container, &dirs).unwrap(), [expected]);
    let refused = mounts(&pod, container, 0, &dirs, &MountSupport::default(), &[]).unwrap_err();
    assert!(refused.to_string().contains("has volumeMode Block"));
}
