//! Volumes in temporary directories.

mod as_the_kubelet;
mod container;

use std::assert_matches;
use std::collections::BTreeMap;

use serde_json::{Value, json};
use types::pod::Pod;

use super::*;
use crate::session::ObjectKey;

/// A temporary directory for a test that mounts. It unmounts before it is removed.
pub(super) struct MountRoot(tempfile::TempDir);

impl MountRoot {
    pub fn new() -> Self {
        prerequisites::require_isolation();

        MountRoot(tempfile::tempdir().unwrap())
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for MountRoot {
    fn drop(&mut self) {
        unmount_below(self.path()).unwrap();
    }
}

fn objects(data: Value) -> Objects {
    let objects = Objects::default();
    let key = |resource: &str, name: &str| ObjectKey {
        resource: resource.into(),
        namespace: "d".into(),
        name: name.into(),
    };
    objects.set(key("configmaps", "m"), Some(&json!({"data": data})));
    objects.set(
        key("secrets", "s"),
        Some(&json!({"data": {"password": "aHVudGVyMg=="}})),
    );
    objects.set(key("configmaps", "none"), None);
    objects
}

fn pod(spec: Value) -> Pod {
    Pod::parse(&json!({"metadata": {"name": "p", "namespace": "d", "uid": "u", "labels": {"a": "b"}}, "spec": spec})).unwrap()
}

fn downward(pod: &Pod) -> Downward<'_> {
    Downward::for_tests(pod)
}

fn made(pod: &Pod, objects: &Objects, root: &Path) -> Result<PodDirs, VolumeError> {
    let dirs = PodDirs::new(root, "u");
    let tokens = PodTokens::new();
    prepare(&dirs, objects, &tokens, &downward(pod), false).map(|()| dirs)
}

/// Visible files with content and mode.
fn shown(dir: &Path) -> BTreeMap<String, String> {
    fn walk(dir: &Path, prefix: &str, found: &mut BTreeMap<String, String>) {
        for entry in fs::read_dir(dir).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            if name.starts_with("..") {
                continue;
            }
            let path = dir.join(&name);
            if path.is_dir() {
                walk(&path, &format!("{prefix}{name}/"), found);
            } else {
                let mode = fs::metadata(&path).unwrap().permissions().mode() & 0o777;
                found.insert(
                    format!("{prefix}{name}"),
                    format!("{} {mode:o}", fs::read_to_string(&path).unwrap()),
                );
            }
        }
    }
    let mut found = BTreeMap::new();
    walk(dir, "", &mut found);
    found
}

fn check(volume: Value, expected: &[(&str, &str)]) {
    let root = tempfile::tempdir().unwrap();
    let pod = pod(json!({"containers": [], "volumes": [volume]}));
    let objects = objects(json!({"k1": "v1", "k2": "v2"}));
    let files = sources::files(
        &pod.spec.volumes[0],
        &objects,
        &downward(&pod),
        &mut FileBudget::default(),
    )
    .unwrap();
    atomic::write(root.path(), &files.unwrap(), None).unwrap();
    let expected: BTreeMap<String, String> = expected
        .iter()
        .map(|(name, shown)| ((*name).to_owned(), (*shown).to_owned()))
        .collect();
    assert_eq!(shown(root.path()), expected, "{pod:?}");
}

#[test]
fn files_of_each_source() {
    check(
        json!({"name": "v", "configMap": {"name": "m"}}),
        &[("k1", "v1 644"), ("k2", "v2 644")],
    );
    check(
        json!({"name": "v", "configMap": {"name": "none", "optional": true}}),
        &[],
    );
    check(
        json!({"name": "v", "configMap": {"name": "m", "defaultMode": 0o600, "items": [
            {"key": "k1", "path": "deep/er/one"}, {"key": "k2", "path": "two", "mode": 0o755},
        ]}}),
        &[("deep/er/one", "v1 600"), ("two", "v2 755")],
    );
    check(
        json!({"name": "v", "secret": {"secretName": "s", "defaultMode": 0o400}}),
        &[("password", "hunter2 400")],
    );
    check(
        json!({"name": "v", "downwardAPI": {"items": [
            {"path": "labels", "fieldRef": {"fieldPath": "metadata.labels"}},
            {"path": "name", "fieldRef": {"fieldPath": "metadata.name"}},
        ]}}),
        &[("labels", "a=\"b\" 644"), ("name", "p 644")],
    );
    check(
        json!({"name": "v", "projected": {"sources": [
            {"serviceAccountToken": {"path": "token"}},
            {"configMap": {"name": "m", "items": [{"key": "k1", "path": "k1"}]}},
            {"secret": {"name": "s"}},
            {"downwardAPI": {"items": [{"path": "ns", "fieldRef": {"fieldPath": "metadata.namespace"}}]}},
        ]}}),
        &[
            ("k1", "v1 644"),
            ("ns", "d 644"),
            ("password", "hunter2 644"),
        ],
    );
}

#[test]
fn an_items_user_comes_before_its_volumes() {
    let keys = json!([{"key": "k", "path": "a"}, {"key": "k", "path": "b", "user": 0}]);
    let field = json!({"fieldPath": "metadata.name"});
    let fields =
        json!([{"path": "a", "fieldRef": field}, {"path": "b", "fieldRef": field, "user": 0}]);
    let sources = json!([{"configMap": {"name": "m", "items": keys}}, {"secret": {"name": "s"}}]);
    #[rustfmt::skip]
    let rows = [
        (json!({"configMap": {"name": "m", "items": keys}}), vec![None, Some(0)]),
        (json!({"configMap": {"name": "m", "items": keys, "defaultUser": 7}}), vec![Some(7), Some(0)]),
        (json!({"secret": {"secretName": "s", "defaultUser": 7}}), vec![Some(7)]),
        (json!({"downwardAPI": {"items": fields, "defaultUser": 7}}), vec![Some(7), Some(0)]),
        (json!({"projected": {"sources": sources, "defaultUser": 7}}), vec![Some(7), Some(0), Some(7)]),
    ];
    for (volume, expected) in rows {
        let pod = pod(json!({"volumes": [volume]}));
        let (objects, mut budget) = (objects(json!({"k": "v"})), FileBudget::default());
        let files = sources::files(&pod.spec.volumes[0], &objects, &downward(&pod), &mut budget);
        let files = files.unwrap().unwrap();

        let users = Vec::from_iter(files.values().map(|file| file.access.user));
        assert_eq!(users, expected, "{volume}");
    }
}

#[test]
fn what_cannot_be_made_says_why() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("file");
    fs::write(&file, "").unwrap();
    for (volume, expected) in [
        (
            json!({"name": "v", "configMap": {"name": "none"}}),
            "configmap \"none\" not found".to_owned(),
        ),
        (
            json!({"name": "v", "configMap": {"name": "later"}}),
            "configmap \"later\" has not arrived yet".to_owned(),
        ),
        (
            json!({"name": "v", "configMap": {"name": "m", "items": [{"key": "no", "path": "x"}]}}),
            "couldn't find key no in configmap d/m".to_owned(),
        ),
        (
            json!({"name": "v", "configMap": {"name": "m", "items": [{"key": "k", "path": "../x"}]}}),
            "path \"../x\" is outside its volume".to_owned(),
        ),
        (
            json!({"name": "v", "hostPath": {"path": file, "type": "Directory"}}),
            format!(
                "hostPath type check failed: {} is not a directory",
                file.display()
            ),
        ),
        (
            json!({"name": "v", "fc": {}}),
            "volume \"v\": this kind of volume is not supported".to_owned(),
        ),
    ] {
        let pod = pod(json!({"containers": [], "volumes": [volume]}));
        let error = made(&pod, &objects(json!({"k": "v"})), root.path()).unwrap_err();
        assert_eq!(error.to_string(), expected);
    }
}

#[test]
fn a_change_swaps_all_files_at_once() {
    let root = tempfile::tempdir().unwrap();
    let pod =
        pod(json!({"containers": [], "volumes": [{"name": "v", "configMap": {"name": "m"}}]}));
    let dirs = made(&pod, &objects(json!({"a": "1", "b": "1"})), root.path()).unwrap();
    let dir = dirs.volume("v");
    let version = |dir: &Path| fs::read_link(dir.join("..data")).unwrap();
    let first = version(&dir);
    made(&pod, &objects(json!({"a": "1", "b": "1"})), root.path()).unwrap();
    assert_eq!(version(&dir), first, "nothing changed, nothing was written");
    made(&pod, &objects(json!({"a": "2", "c": "2"})), root.path()).unwrap();
    assert_ne!(version(&dir), first);
    assert!(!dir.join(first).exists());
    let expected =
        [("a", "2 644"), ("c", "2 644")].map(|(name, text)| (name.to_owned(), text.to_owned()));
    assert_eq!(shown(&dir), BTreeMap::from(expected));
}

#[test]
fn a_missing_object_does_not_hold_up_other_volumes() {
    let root = tempfile::tempdir().unwrap();
    let pod = pod(
        json!({"volumes": [{"name": "a", "configMap": {"name": "none"}}, {"name": "b", "configMap": {"name": "m"}}]}),
    );
    let error = made(&pod, &objects(json!({"k": "v"})), root.path()).unwrap_err();
    assert_eq!(error.to_string(), "configmap \"none\" not found");
    assert_eq!(
        shown(&PodDirs::new(root.path(), "u").volume("b"))["k"],
        "v 644"
    );
}

#[test]
#[ignore = "system"]
fn a_secret_on_disk_moves_to_tmpfs_once_it_is_unused() {
    let root = MountRoot::new();
    let pod = pod(json!({"volumes": [{"name": "s", "secret": {"secretName": "s"}}]}));
    let dirs = PodDirs::new(root.path(), "u");
    let dir = dirs.volume("s");
    fs::create_dir_all(&dir).unwrap();
    let file = atomic::File {
        content: b"old".to_vec(),
        access: atomic::Access::DEFAULT,
    };
    let old = atomic::Files::from([("password".to_owned(), file)]);
    atomic::write(&dir, &old, None).unwrap();
    for (in_use, mounts) in [(true, 0), (false, 1), (true, 1), (false, 1)] {
        let (objects, tokens) = (objects(json!({})), PodTokens::new());
        prepare(&dirs, &objects, &tokens, &downward(&pod), in_use).unwrap();
        assert_eq!(mounts_below(root.path()).unwrap().len(), mounts);
        assert_eq!(shown(&dir)["password"], "hunter2 644");
    }
    unmount_below(root.path()).unwrap();
    assert_eq!(
        fs::read_dir(&dir).unwrap().count(),
        0,
        "files are left on disk"
    );
}

#[test]
#[ignore = "system"]
fn a_sub_path_cannot_be_swapped_after_it_was_checked() {
    let root = MountRoot::new();
    let pod = pod(json!({
        "containers": [{"name": "c", "volumeMounts": [
            {"name": "e", "mountPath": "/data", "subPathExpr": "$(N)/logs"},
            {"name": "m", "mountPath": "/etc/k", "subPath": "k"},
        ]}],
        "volumes": [{"name": "e", "emptyDir": {}}, {"name": "m", "configMap": {"name": "m"}}],
    }));
    let dirs = made(&pod, &objects(json!({"k": "v"})), root.path()).unwrap();
    let env = [("N".to_owned(), "p".to_owned())];
    let attempt = |number| {
        mounts(
            &pod,
            &pod.spec.containers[0],
            number,
            &dirs,
            &MountSupport::default(),
            &env,
        )
    };
    attempt(0).unwrap();
    let found = attempt(1).unwrap();
    assert_eq!(
        mounts_below(root.path()).unwrap().len(),
        2,
        "the first attempt's mounts are left"
    );
    assert_eq!(fs::read_to_string(&found[1].host_path).unwrap(), "v");
    assert!(found[1].readonly && !found[0].readonly);
    assert_eq!(found[2].container_path, "/etc/hosts");
    assert_eq!(found[3].container_path, "/dev/termination-log");

    let (logs, outside) = (dirs.volume("e").join("p/logs"), root.path().join("outside"));
    fs::create_dir(&outside).unwrap();
    fs::write(logs.join("own"), "x").unwrap();
    fs::rename(&logs, logs.with_file_name("moved")).unwrap();
    std::os::unix::fs::symlink(&outside, &logs).unwrap();
    assert!(Path::new(&found[0].host_path).join("own").exists());
    assert_matches!(attempt(2), Err(VolumeError::Escapes(_)));
}

#[test]
#[ignore = "system"]
fn cleaning_up_leaves_the_files_and_mounts_of_a_host_path() {
    let root = MountRoot::new();
    let host = root.path().join("host");
    fs::create_dir(&host).unwrap();
    mount_table::mount_tmpfs(&host, "size=1m").unwrap();
    let shared = nix::mount::MsFlags::MS_SHARED;
    nix::mount::mount(None::<&str>, &host, None::<&str>, shared, None::<&str>).unwrap();
    let pod = pod(json!({
        "containers": [{"name": "c", "volumeMounts": [{"name": "h", "mountPath": "/h", "subPath": "sub"}]}],
        "volumes": [{"name": "h", "hostPath": {"path": host}}],
    }));
    let dirs = made(&pod, &Objects::default(), root.path()).unwrap();
    mounts(
        &pod,
        &pod.spec.containers[0],
        0,
        &dirs,
        &MountSupport::default(),
        &[],
    )
    .unwrap();
    let disk = host.join("sub/disk");
    fs::create_dir(&disk).unwrap();
    mount_table::mount_tmpfs(&disk, "size=1m").unwrap();
    fs::write(disk.join("file"), "x").unwrap();
    assert_eq!(
        mounts_below(dirs.root()).unwrap().len(),
        2,
        "the host's mount propagates"
    );
    clean_up(&dirs).unwrap();
    assert!(!dirs.root().exists() && disk.join("file").exists());
}

#[test]
fn mount_options_follow_the_features_of_the_node() {
    let root = tempfile::tempdir().unwrap();
    let pod = pod(json!({
        "containers": [{"name": "c", "volumeMounts": [
            {"name": "h", "mountPath": "/h", "readOnly": true, "recursiveReadOnly": "IfPossible"},
            {"name": "e", "mountPath": "/e"},
        ]}],
        "volumes": [{"name": "h", "hostPath": {"path": root.path()}}, {"name": "e", "emptyDir": {}}],
    }));
    let dirs = made(&pod, &Objects::default(), root.path()).unwrap();
    for has in [false, true] {
        let node = MountSupport {
            se_linux: has,
            recursive_read_only_mounts: has,
            ..MountSupport::default()
        };
        let found = mounts(&pod, &pod.spec.containers[0], 0, &dirs, &node, &[]).unwrap();
        let options: Vec<_> = found
            .iter()
            .map(|mount| (mount.recursive_read_only, mount.selinux_relabel))
            .collect();
        assert_eq!(
            options,
            [(has, false), (false, has), (false, has), (false, has)]
        );
        let mode = if has { "Enabled" } else { "Disabled" };
        assert_eq!(
            node.statuses(&pod.spec.containers[0]),
            [
                json!({"name": "h", "mountPath": "/h", "readOnly": true, "recursiveReadOnly": mode}),
                json!({"name": "e", "mountPath": "/e"}),
            ]
        );
    }
}

#[test]
#[ignore = "system"]
fn cleaning_up_unmounts() {
    prerequisites::require_isolation();

    let root = tempfile::tempdir().unwrap();
    let pod = pod(
        json!({"containers": [], "volumes": [{"name": "e", "emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}}]}),
    );
    let dirs = made(&pod, &Objects::default(), root.path()).unwrap();
    fs::write(dirs.volume("e").join("file"), "x").unwrap();
    made(&pod, &Objects::default(), root.path()).unwrap();
    assert_eq!(mounts_below(root.path()).unwrap().len(), 1);
    clean_up(&dirs).unwrap();
    assert!(!dirs.root().exists());
    assert_eq!(mounts_below(root.path()).unwrap().len(), 0);
    clean_up(&dirs).unwrap();
}
