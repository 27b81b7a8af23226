//! Nested and unused volumes, the repair of files, and the kubelet's directory layout.

use super::*;

fn with_mounts(mounts: Value) -> Pod {
    let items = json!([{"key": "k", "path": "conf/a"}, {"key": "k", "path": "b"}]);
    pod(json!({
        "containers": [{"name": "c", "volumeMounts": mounts}],
        "volumes": [{"name": "outer", "configMap": {"name": "m", "items": items}}, {"name": "inner", "emptyDir": {}}],
    }))
}

#[test]
fn inner_mount_points_outlive_an_update_and_hide_no_file() {
    for (inner, created) in [
        ("/app/run", Some("run")),
        ("app/x/../conf/run/", Some("conf/run")),
        ("/app/b", None),
        ("/application", None),
        ("/app/..data", None),
    ] {
        let root = MountRoot::new();
        let pod = with_mounts(
            json!([{"name": "inner", "mountPath": inner}, {"name": "outer", "mountPath": "/app"}]),
        );
        let paths = ["one", "two"].map(|value| {
            let dir = made(&pod, &objects(json!({"k": value})), root.path())
                .unwrap()
                .volume("outer");
            assert_eq!(
                shown(&dir),
                ["b", "conf/a"]
                    .map(|name| (name.to_owned(), format!("{value} 644")))
                    .into(),
                "{inner}"
            );
            created.map(|path| dir.join(path).canonicalize().unwrap())
        });
        assert_eq!(paths[0], paths[1], "{inner}");
    }
}

#[test]
fn emptied_and_lost_files_are_written_again() {
    let (root, pod, objects) = (
        MountRoot::new(),
        with_mounts(json!([])),
        objects(json!({"k": "value"})),
    );
    let dir = made(&pod, &objects, root.path()).unwrap().volume("outer");
    let before = shown(&dir);
    fs::write(dir.join("b"), "").unwrap();
    fs::remove_dir_all(dir.join("..data/conf")).unwrap();
    made(&pod, &objects, root.path()).unwrap();
    assert_eq!(shown(&dir), before);
}

#[test]
fn a_volume_is_used_by_a_mount_a_device_or_a_variable() {
    let volumes = ["mount", "unused", "device", "file"].map(|name| json!({"name": name}));
    let pod = without_unused(pod(json!({
        "containers": [{"volumeDevices": [{"name": "device"}], "env": [{"valueFrom": {"fileKeyRef": {"volumeName": "file"}}}]}],
        "ephemeralContainers": [{"volumeMounts": [{"name": "mount"}]}],
        "volumes": volumes,
    })));
    assert_eq!(
        Vec::from_iter(pod.spec.volumes.iter().map(|it| &it.name)),
        ["mount", "device", "file"]
    );
}

#[test]
#[ignore = "system"]
fn the_kubelets_layout_goes_with_the_pod_but_a_drivers_files_stay() {
    let (root, pod, objects) = (
        MountRoot::new(),
        with_mounts(json!([])),
        objects(json!({"k": "value"})),
    );
    let (dirs, kubelet) = (
        made(&pod, &objects, &root.path().join("data")).unwrap(),
        root.path().join("kubelet"),
    );
    for _ in 0..2 {
        publish(&kubelet, &dirs, &pod, &objects).unwrap();
    }
    let volumes = kubelet.join("pods/u/volumes");
    assert_eq!(mounts_below(&kubelet).unwrap().len(), 2);
    assert_eq!(
        fs::read_to_string(volumes.join("kubernetes.io~configmap/outer/b")).unwrap(),
        "value"
    );
    fs::create_dir_all(volumes.join("kubernetes.io~csi/pv/mount")).unwrap();
    clean_up(&dirs).unwrap();
    assert_eq!(
        Vec::from_iter(
            fs::read_dir(volumes)
                .unwrap()
                .map(|it| it.unwrap().file_name())
        ),
        ["kubernetes.io~csi"]
    );
}
