//! What a container gets of its pod's volumes.

use std::os::unix::fs::MetadataExt;

use nix::mount::{MsFlags, mount};

use super::*;

fn mounted(volume: &Value, mount: &Value) -> Pod {
    let (mut volume, mut mount) = (volume.clone(), mount.clone());
    (volume["name"], mount["name"]) = (json!("v"), json!("v"));
    pod(json!({"containers": [{"name": "c", "volumeMounts": [mount]}], "volumes": [volume]}))
}

#[test]
fn a_sub_path_needs_values_and_stays_inside() {
    let root = tempfile::tempdir().unwrap();
    let env = [("EMPTY", ""), ("UP", ".."), ("ROOT", "/tmp")];
    let env = env.map(|(name, value)| (name.to_owned(), value.to_owned()));
    for (expression, expected) in [
        ("$(UNSET)/$(EMPTY)", "missing value for EMPTY, UNSET"),
        ("$(UP)", "path \"..\" is outside its volume"),
        ("$(ROOT)", "path \"/tmp\" is outside its volume"),
    ] {
        let pod = mounted(
            &json!({"emptyDir": {}}),
            &json!({"subPathExpr": expression}),
        );
        let dirs = made(&pod, &Objects::default(), root.path()).unwrap();
        let (container, node) = (&pod.spec.containers[0], MountSupport::default());
        let refused = mounts(&pod, container, 0, &dirs, &node, &env).unwrap_err();
        assert_eq!(refused.to_string(), expected);
    }
}

#[test]
fn a_runtime_that_mounts_images_gets_the_image() {
    let root = tempfile::tempdir().unwrap();
    let mut pod = mounted(
        &json!({"image": {"reference": "a:1"}}),
        &json!({"mountPath": "data"}),
    );
    let dirs = made(&pod, &Objects::default(), root.path()).unwrap();
    assert!(ImageSupport::Unsupported.provide(&dirs, "v", "id").is_err());
    ImageSupport::Cri.provide(&dirs, "v", "id").unwrap();
    let node = MountSupport {
        runtime_mounts_images: true,
        ..MountSupport::default()
    };
    let found = mounts(&pod, &pod.spec.containers[0], 0, &dirs, &node, &[]).unwrap();
    let found = &found[0];
    assert!(found.readonly && found.host_path.is_empty());
    assert_eq!(found.container_path, "/data");
    assert_eq!(found.image.as_ref().unwrap().image, "id");
    pod.spec.containers[0].volume_mounts[0].sub_path = "etc".to_owned();
    assert!(mounts(&pod, &pod.spec.containers[0], 0, &dirs, &node, &[]).is_err());
}

#[test]
#[ignore = "system"]
fn an_empty_dir_propagates_even_on_a_private_mount() {
    let root = MountRoot::new();
    let (pods, peer) = (root.path().join("pods"), root.path().join("peer"));
    fs::create_dir(&pods).unwrap();
    fs::create_dir(&peer).unwrap();
    let none = None::<&str>;
    mount_table::mount_tmpfs(&pods, "size=1m").unwrap();
    mount(none, &pods, none, MsFlags::MS_PRIVATE, none).unwrap();
    let pod = mounted(
        &json!({"emptyDir": {}}),
        &json!({"mountPropagation": "Bidirectional"}),
    );
    let dirs = made(&pod, &Objects::default(), &pods).unwrap();
    let (container, node) = (&pod.spec.containers[0], MountSupport::default());
    for attempt in 0..2 {
        mounts(&pod, container, attempt, &dirs, &node, &[]).unwrap();
    }
    assert_eq!(mounts_below(&pods).unwrap().len(), 1);
    // As the runtime and then the container would.
    mount(Some(&dirs.volume("v")), &peer, none, MsFlags::MS_BIND, none).unwrap();
    fs::create_dir(peer.join("inner")).unwrap();
    mount_table::mount_tmpfs(&peer.join("inner"), "size=1m").unwrap();
    assert!(is_mount_point(&dirs.volume("v").join("inner")).unwrap());
}

#[test]
#[ignore = "system"]
fn the_fs_group_can_read_projected_files() {
    let root = MountRoot::new();
    let items = json!([{"key": "password", "path": "a/b", "mode": 0o100}]);
    let pod = pod(json!({
        "securityContext": {"fsGroup": 70},
        "volumes": [{"name": "v", "secret": {"secretName": "s", "items": items}}],
    }));
    let dirs = made(&pod, &objects(json!({})), root.path()).unwrap();
    for (path, mode) in [("", 0o2755), ("a", 0o2755), ("a/b", 0o540)] {
        let own = fs::metadata(dirs.volume("v").join(path)).unwrap();
        assert_eq!((own.gid(), own.mode() & 0o7777), (70, mode), "{path}");
    }
}
