//! What pods see of a recovery, a forced deletion, and a restart of the agent or the runtime.

use std::fs;

use super::*;

impl Bench {
    pub(super) fn restart(self) -> Self {
        drop(self.node);
        Self::on(self.dir, self.runtime, 10)
    }

    pub(super) async fn running(pods: &[Value]) -> Self {
        let mut bench = Self::new(10);
        bench.snapshot(pods);
        bench.send_objects();
        bench.run(3).await;
        bench
    }

    pub(super) fn send_objects(&mut self) {
        let host_path = json!({"path": self.dir.path().join("volume")});
        let mut send = |resource: &str, namespace: &str, name: &str, object: Value| {
            let key = ObjectKey {
                resource: resource.into(),
                namespace: namespace.into(),
                name: name.into(),
            };
            self.node.handle(Command::Object {
                key,
                object: Some(object),
            });
        };
        for (name, mode) in [
            ("shared", "ReadWriteOnce"),
            ("exclusive", "ReadWriteOncePod"),
        ] {
            send(
                "persistentvolumeclaims",
                "d",
                name,
                json!({"spec": {"volumeName": "v", "accessModes": [mode]}, "status": {"phase": "Bound"}}),
            );
        }
        send(
            "persistentvolumes",
            "",
            "v",
            json!({"spec": {"hostPath": host_path}}),
        );
        send(
            "configmaps",
            "d",
            "settings",
            json!({"data": {"mode": "fast"}}),
        );
        send(
            "secrets",
            "d",
            "login",
            json!({"data": {"password": "aHVudGVy"}}),
        );
    }

    pub(super) fn has_called(&self, call: &str) -> bool {
        self.runtime.calls().iter().any(|it| it.starts_with(call))
    }

    pub(super) fn waits_for(&self, uid: &str) -> &str {
        text(&self.statuses[uid]["containerStatuses"][0]["state"]["waiting"]["message"])
    }
}

/// One that has run before, as the pods of a recovery have.
pub(super) fn database(uid: &str, name: &str, claim: &str) -> Value {
    let mut pod = pod(uid, "1");
    pod["metadata"]["name"] = json!(name);
    pod["spec"]["terminationGracePeriodSeconds"] = json!(600);
    pod["status"]["startTime"] = json!("1970-01-01T00:00:00Z");
    if !claim.is_empty() {
        pod["spec"]["volumes"] =
            json!([{"name": "v", "persistentVolumeClaim": {"claimName": claim}}]);
        pod["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "v", "mountPath": "/v"}]);
    }
    pod
}

#[tokio::test(start_paused = true)]
async fn no_pod_starts_beside_its_predecessor() {
    // The new pod's name, both claims, whether the old pod stays assigned, and a part of what the new one waits for.
    for (name, claims, stays, expected) in [
        ("db", ["", ""], false, "another pod of this name"),
        (
            "other",
            ["shared", "shared"],
            false,
            "reckon.dev/stop-waiting=new",
        ),
        (
            "other",
            ["exclusive", "exclusive"],
            true,
            "kubectl delete -n d pod db",
        ),
        ("other", ["shared", "shared"], true, ""),
        ("other", ["shared", "exclusive"], false, ""),
    ] {
        for restarts in [false, true] {
            let old = database("old", "db", claims[0]);
            let mut bench = Bench::running(std::slice::from_ref(&old)).await;
            assert_eq!(bench.state("old"), "Running");
            bench.runtime.obeys_after(10);
            if restarts {
                bench = bench.restart();
            }
            bench.snapshot(&Vec::from_iter(
                stays
                    .then_some(old)
                    .into_iter()
                    .chain([database("new", name, claims[1])]),
            ));
            bench.send_objects();
            bench.run(8).await;
            assert_eq!(
                bench.has_called("create new"),
                expected.is_empty(),
                "{name} {claims:?} {restarts}"
            );
            assert!(
                bench.waits_for("new").contains(expected),
                "{}",
                bench.waits_for("new")
            );
            assert_eq!(
                bench.unassigned,
                Some(Vec::from_iter((!stays).then(|| "db".to_owned())))
            );
            bench.node.remove("old");
            bench.run(14).await;
            assert_eq!(bench.state("new"), "Running");
            assert_eq!(bench.unassigned, Some(Vec::new()));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn of_two_new_pods_only_one_gets_an_exclusive_claim() {
    let bench = Bench::running(&["a", "b"].map(|it| database(it, it, "exclusive"))).await;
    assert_eq!(bench.creates(), ["create a-0"]);
}

#[tokio::test(start_paused = true)]
async fn a_recovery_leaves_the_whole_grace_period_unless_an_operator_ends_it() {
    for (cluster_id, view, grace_s) in [
        ("first", "kept", 30),
        ("recovered", "kept", 600),
        ("recovered", "damaged", 30),
    ] {
        let bench = Bench::running(&[database("old", "db", "shared")]).await;
        if view == "damaged" {
            fs::write(bench.dir.path().join("view"), "damaged").unwrap();
        }
        let mut bench = bench.restart();
        bench.cluster_id = cluster_id;
        bench.runtime.obeys_after(999);
        let mut new = database("new", "other", "shared");
        new["metadata"]["annotations"][agent_protocol::STOP_WAITING] = json!("of a template");
        bench.snapshot(std::slice::from_ref(&new));
        bench.send_objects();
        bench.run(5).await;
        assert!(
            bench.has_called(&format!("stop old-0 {grace_s}")) && !bench.has_called("create new"),
            "{:?}",
            bench.runtime.calls()
        );
        new["metadata"]["annotations"][agent_protocol::STOP_WAITING] = json!("new");
        bench.node.assign(&new, 2);
        bench.run(4).await;
        assert!(bench.has_called("stop old-0 0") && bench.has_called("create new"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_holds_only_pods_without_a_sandbox() {
    let mut bench = Bench::running(&[pod("adopted", "1")]).await;
    let hold = |uid: &str, reason: &str| {
        Command::Hold(proto::PodHold {
            uid: uid.into(),
            reason: reason.into(),
        })
    };
    for uid in ["adopted", "new"] {
        bench.node.handle(hold(uid, "n2 is silent"));
        bench.node.assign(&pod(uid, "1"), 2);
    }
    bench
        .runtime
        .exit("adopted", 1, crate::Timestamp::UNIX_EPOCH);
    bench.run(3).await;
    assert_eq!(bench.creates(), ["create adopted-0", "create adopted-1"]);
    assert_eq!(bench.waits_for("new"), "n2 is silent");
    bench.node.handle(hold("new", ""));
    bench.run(2).await;
    assert_eq!(bench.state("new"), "Running");
}

#[tokio::test(start_paused = true)]
async fn the_saved_view_restarts_containers_and_justifies_nothing_else() {
    let names = [
        "config", "secret", "private", "removed", "deleted", "sandbox", "deadline",
    ];
    let mut pods = names.map(|name| pod(name, "1"));
    let [config, secret, private, _, deleted, _, deadline] = &mut pods;
    config["spec"]["containers"][0]["envFrom"] = json!([{"configMapRef": {"name": "settings"}}]);
    secret["spec"]["containers"][0]["envFrom"] =
        json!([{"secretRef": {"name": "login", "optional": true}}]);
    private["spec"]["imagePullSecrets"] = json!([{"name": "login"}]);
    private["spec"]["containers"][0]["imagePullPolicy"] = json!("Always");
    deadline["spec"]["activeDeadlineSeconds"] = json!(10);
    let mut deleted = deleted.clone();
    deleted["metadata"]["deletionTimestamp"] = json!("1970-01-01T00:00:30Z");
    let mut bench = Bench::running(&pods).await;
    assert_eq!(bench.creates().len(), names.len());
    bench.node.remove("removed");
    bench.node.assign(&deleted, 2);

    let mut bench = bench.restart();
    let view =
        String::from_utf8_lossy(&fs::read(bench.dir.path().join("view")).unwrap()).into_owned();
    assert!(view.contains("fast") && !view.contains("aHVudGVy") && !view.contains("hunter"));
    let before = bench.runtime.calls().len();
    bench.run(1).await;
    let runtime = bench.node.context.runtime.clone();
    runtime
        .stop_sandbox(&runtime.observe("sandbox").await.unwrap().sandboxes[0].id)
        .await
        .unwrap();
    for name in names.iter().filter(|name| **name != "deadline") {
        bench.runtime.exit(name, 1, crate::Timestamp::UNIX_EPOCH);
    }
    bench.run(30).await;
    let mut calls = bench.runtime.calls().split_off(before);
    calls.sort();
    assert_eq!(calls, ["create config-1", "create private-1"]);

    bench.snapshot(&pods);
    bench.send_objects();
    bench.run(3).await;
    assert!(
        ["create secret-1", "create sandbox-1", "stop deadline"]
            .iter()
            .all(|call| bench.has_called(call))
    );
}

#[tokio::test(start_paused = true)]
async fn the_files_of_a_pod_without_a_sandbox_go_with_the_first_snapshot() {
    let mut bench = Bench::new(10);
    let folders =
        ["pods/gone", "logs/d_web_gone", "pods/assigned"].map(|it| bench.dir.path().join(it));
    folders
        .iter()
        .for_each(|it| fs::create_dir_all(it).unwrap());
    bench.run(2).await;
    assert!(folders.iter().all(|it| it.exists()));
    bench.snapshot(&[pod("assigned", "1")]);
    bench.run(2).await;
    assert_eq!(folders.map(|it| it.exists()), [false, false, true]);
}

#[tokio::test(start_paused = true)]
async fn the_runtime_is_healthy_until_its_last_answer_is_old() {
    let mut bench = Bench::running(&[]).await;
    for (wait_s, is_ready) in [(0, true), (28, true), (2, false)] {
        sleep(Duration::from_secs(wait_s)).await;
        bench.node.looked(Err("no answer".into()));
        assert_eq!(bench.node.health.lock().unwrap().is_ok(), is_ready);
    }
    bench.run(1).await;
    assert!(bench.node.health.lock().unwrap().is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_stop_lets_a_start_end_and_begins_no_other() {
    let mut bench = Bench::new(10);
    bench.runtime.starts_after(Duration::from_secs(10));
    let mut two = pod("a", "1");
    two["spec"]["containers"] =
        json!([{"name": "a", "image": "i:1"}, {"name": "b", "image": "i:1"}]);
    bench.snapshot(&[two]);
    bench.run(2).await;
    let runtime = bench.node.context.runtime.clone();
    bench.node.detach().await;
    sleep(Duration::from_secs(60)).await;
    let containers = runtime.observe("a").await.unwrap().containers;
    assert_eq!(
        Vec::from_iter(containers.iter().map(|it| it.state)),
        [crate::runtime::observed::State::Running]
    );
}
