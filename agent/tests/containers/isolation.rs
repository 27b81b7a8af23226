//! What separates a pod from its host: /proc, users, seccomp, Secret volumes, sub-paths, and restrictions that cannot be enforced.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use agent::runtime::images;
use agent::runtime::options::SecurityOptions;
use serde_json::{Value, json};

use crate::node::{Node, with_node};
use crate::{IMAGE, container};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "system"]
async fn pods_are_isolated_from_the_host() {
    with_node(async |node| {
        proc_is_masked_and_read_only(node).await;
        the_sandbox_is_confined(node).await;
        secrets_are_in_memory_below_a_private_directory(node).await;
        sub_paths_are_writable_by_the_user(node).await;
        the_image_supplies_the_user(node).await;
        seccomp_profiles_and_safe_sysctls_apply(node).await;
        unenforceable_fields_block_the_pod(node).await;
        a_runtime_class_chooses_the_handler(node).await;
        images_and_env_files_are_sources(node).await;
    })
    .await;
}

/// The flags of every test's agent.
pub fn options() -> SecurityOptions {
    SecurityOptions {
        allowed_unsafe_sysctls: vec!["kernel.msg*".parse().unwrap()],
        seccomp_default: false,
        runtime_handlers: vec!["second=io.containerd.runc.v2".parse().unwrap()],
    }
}

fn with(mut object: Value, key: &str, value: Value) -> Value {
    object[key] = value;
    object
}

async fn proc_is_masked_and_read_only(node: &mut Node) {
    node.run_once(
        "proc",
        json!({"containers": [container("c", "cat /proc/mounts")]}),
    );
    let table = node.output("proc").await;
    let options = |path: &str| {
        let mut mounts = table
            .lines()
            .map(|line| line.split(' ').collect::<Vec<_>>());
        let mount = mounts.find(|fields| fields[1] == path);
        mount.map(|fields| format!("{} {}", fields[2], &fields[3][..2]))
    };
    // Which of the files exist depends on the kernel's configuration.
    let exists = |path: &&str| fs::exists(path).unwrap();
    for path in [
        "/proc/sys",
        "/proc/sysrq-trigger",
        "/proc/irq",
        "/proc/bus",
        "/proc/fs",
    ]
    .into_iter()
    .filter(exists)
    {
        assert_eq!(
            options(path).as_deref(),
            Some("proc ro"),
            "{path} in\n{table}"
        );
    }
    for path in [
        "/proc/kcore",
        "/proc/keys",
        "/proc/interrupts",
        "/proc/timer_list",
        "/sys/firmware",
    ]
    .into_iter()
    .filter(exists)
    {
        assert!(
            options(path).is_some_and(|found| found.starts_with("tmpfs")),
            "{path} in\n{table}"
        );
    }
}

async fn the_sandbox_is_confined(node: &mut Node) {
    let script = "grep -E '^(Uid|Gid|Seccomp):' /proc/1/status | cut -f 2";
    node.run_once(
        "sandbox",
        json!({"shareProcessNamespace": true, "containers": [container("c", script)]}),
    );
    assert_eq!(node.output("sandbox").await, "65535\n65535\n2\n");
}

async fn secrets_are_in_memory_below_a_private_directory(node: &mut Node) {
    node.server
        .object("secrets", "s", Some(json!({"data": {"k": "aHVudGVyMg=="}})));
    let mounts = ["secret", "projected", "downward"]
        .map(|name| json!({"name": name, "mountPath": format!("/{name}")}));
    let script =
        "stat -f -c %T /secret /projected /downward; cat /secret/k /projected/k /downward/name";
    node.run_once(
        "secrets",
        json!({
            "securityContext": {"runAsUser": 1000},
            "containers": [with(container("c", script), "volumeMounts", json!(mounts))],
            "volumes": [
                {"name": "secret", "secret": {"secretName": "s"}},
                {"name": "projected", "projected": {"sources": [{"secret": {"name": "s"}}]}},
                {"name": "downward", "downwardAPI": {"items": [{"path": "name", "fieldRef": {"fieldPath": "metadata.name"}}]}},
            ],
        }),
    );
    assert_eq!(
        node.output("secrets").await.trim_end(),
        "tmpfs\ntmpfs\ntmpfs\nhunter2hunter2secrets"
    );
    for dir in ["pods", "logs", "containerd/root", "containerd/state"] {
        let mode = fs::metadata(node.data(dir)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o700, "{dir}");
    }
}

async fn sub_paths_are_writable_by_the_user(node: &mut Node) {
    let mounts = json!([
        {"name": "v", "mountPath": "/sub", "subPath": "a/b"},
        {"name": "v", "mountPath": "/all"},
        {"name": "s", "mountPath": "/key", "subPath": "k"},
    ]);
    node.run_once(
        "sub-path",
        json!({
            "securityContext": {"runAsUser": 1000},
            "containers": [with(container("c", "cp /key /sub/copy && cat /all/a/b/copy"), "volumeMounts", mounts)],
            "volumes": [{"name": "v", "emptyDir": {}}, {"name": "s", "secret": {"secretName": "s"}}],
        }),
    );
    assert_eq!(node.output("sub-path").await.trim_end(), "hunter2");
    node.server.delete("sub-path-uid", 0);
    node.server.until_gone("sub-path-uid").await;
    assert!(!node.data("pods/sub-path-uid").exists());
}

async fn the_image_supplies_the_user(node: &mut Node) {
    let rows = [
        ("root", "", json!({"runAsGroup": 3000}), "0 3000\n"),
        (
            "named",
            "nobody",
            json!({"runAsGroup": 3000}),
            "65534 3000\n",
        ),
        ("numeric", "1000:2000", json!({}), "1000 2000\n"),
    ];
    for (name, user, context, _) in &rows {
        let mut image = images::busybox_image(&format!("reckon.local/{name}:1"), "1").unwrap();
        image.user = (*user).to_owned();
        let groups = image
            .files
            .iter_mut()
            .find(|file| file.path == "etc/group")
            .unwrap();
        if !user.is_empty() {
            groups.content.extend(b"wheel:x:10:root\n");
        }
        node.add_image(&image, &format!("{name}.tar"));
        let container = with(
            container("c", "echo $(id -u) $(id -G)"),
            "image",
            json!(image.reference),
        );
        node.run_once(
            name,
            json!({"securityContext": context, "containers": [container]}),
        );
    }
    for (name, _, _, expected) in rows {
        assert_eq!(node.output(name).await, expected, "{name}");
    }
}

async fn seccomp_profiles_and_safe_sysctls_apply(node: &mut Node) {
    let profile = json!({"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [{"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO"}]});
    fs::create_dir_all(node.data("seccomp/own")).unwrap();
    fs::write(node.data("seccomp/own/no-mkdir.json"), profile.to_string()).unwrap();
    let script = "cat /proc/sys/net/ipv4/ip_unprivileged_port_start /proc/sys/kernel/msgmax; mkdir /tmp/d 2>/dev/null || echo denied";
    node.run_once(
        "confined",
        json!({
            "securityContext": {
                "seccompProfile": {"type": "Localhost", "localhostProfile": "own/no-mkdir.json"},
                "sysctls": [{"name": "net/ipv4/ip_unprivileged_port_start", "value": "81"}, {"name": "kernel.msgmax", "value": "9000"}],
            },
            "containers": [container("c", script)],
        }),
    );
    assert_eq!(node.output("confined").await, "81\n9000\ndenied\n");
}

async fn unenforceable_fields_block_the_pod(node: &mut Node) {
    let spec = json!({"containers": [container("c", "exec sleep 1000")], "terminationGracePeriodSeconds": 0});
    let uid = node
        .server
        .create("host-users", with(spec.clone(), "hostUsers", json!(false)));
    let message = node
        .waiting("host-users", "CreateContainerConfigError")
        .await;
    assert!(message.contains("spec.hostUsers"), "{message}");
    node.event("host-users", "UnsupportedField", "spec.hostUsers")
        .await;
    node.server.delete(&uid, 0);
    node.server.until_gone(&uid).await;
    // A pod that is deleted before it started ends as Failed.
    let never_started = |status: &Value| {
        matches!(status["phase"].as_str(), Some("Pending" | "Failed")) && status["podIP"].is_null()
    };
    assert!(node.server.history(&uid).iter().all(never_started));

    let context = json!({"sysctls": [{"name": "net.core.somaxconn", "value": "1024"}]});
    let uid = node
        .server
        .create("sysctl", with(spec, "securityContext", context));
    let failed = |status: &Value| status["phase"] == "Failed";
    let status = node.server.until(&uid, "rejected", failed).await;
    assert_eq!(status["reason"], "SysctlForbidden");
}

async fn a_runtime_class_chooses_the_handler(node: &mut Node) {
    for handler in ["second", "missing"] {
        let class = Some(json!({"handler": handler}));
        node.server
            .object(agent::session::objects::RUNTIME_CLASSES, handler, class);
        node.run_once(
            handler,
            json!({"runtimeClassName": handler, "containers": [container("c", "echo ran")]}),
        );
    }
    assert_eq!(node.output("second").await, "ran\n");
    node.event(
        "missing",
        "FailedCreatePodSandBox",
        "no runtime for \"missing\"",
    )
    .await;
}

async fn images_and_env_files_are_sources(node: &mut Node) {
    let mounts = json!([
        {"name": "work", "mountPath": "/work"},
        {"name": "image", "mountPath": "/image"},
        {"name": "image", "mountPath": "/part", "subPath": "etc"},
    ]);
    let writer = with(
        container("i", "echo \"K='from a file'\" > /work/env"),
        "volumeMounts",
        mounts.clone(),
    );
    let script = "echo $V; cmp /image/etc/group /part/group && ! touch /image/new /part/new 2>/dev/null && echo read-only";
    let source = json!({"fileKeyRef": {"volumeName": "work", "path": "env", "key": "K"}});
    let reader = with(
        container("c", script),
        "env",
        json!([{"name": "V", "valueFrom": source}]),
    );
    node.run_once(
        "sources",
        json!({
            "initContainers": [writer],
            "containers": [with(reader, "volumeMounts", mounts)],
            "volumes": [{"name": "work", "emptyDir": {}}, {"name": "image", "image": {"reference": IMAGE}}],
        }),
    );
    assert_eq!(node.output("sources").await, "from a file\nread-only\n");
    node.server.delete("sources-uid", 0);
    node.server.until_gone("sources-uid").await;
    assert!(!node.data("pods/sources-uid").exists());
}
