//! Plants a marked value in each place that is masked, and looks for it through every command, format, route and MCP tool.

mod commands;
mod mcp;
mod mirror;
mod routes;

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options, reckon, run, said_by};
use crate::harness::wait;

/// The start of each value of the Secret, as typed and in base64.
const SECRET: [&str; 2] = ["hush-hush", "aHVzaC1odXNo"];
/// The start of each value that is removed later, as typed and in base64.
const REMOVED: [&str; 2] = ["vanished-", "dmFuaXNoZWQt"];
/// What follows `vanished-` in each place.
#[rustfmt::skip]
const PLACES: &[&str] = &[
    "data", "annotation", "pod-env", "pod-command", "pod-args", "pod-init", "pod-probe", "deployment-env", "deployment-command",
    "statefulset-env", "statefulset-args", "cronjob-env", "cronjob-args", "widget-env", "widget-command",
];

const SETUP: &str = "
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
    additionalPrinterColumns: [{name: Password, type: string, jsonPath: '.spec.worker.spec.containers[0].env[0].value'}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: widgets, labels: {rbac.authorization.k8s.io/aggregate-to-view: 'true'}}
rules: [{apiGroups: [example.com], resources: [widgets], verbs: [get, list, watch]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: writer}
rules:
- apiGroups: ['*']
  resources: [configmaps, services, pods, deployments, statefulsets, controllerrevisions, cronjobs, widgets]
  verbs: [create, update, patch, delete]
";

#[derive(Clone, Copy, Debug, PartialEq)]
enum User {
    Administrator,
    Viewer,
    Auditor,
    /// A viewer who may also write, restore and replay everything but Secrets.
    Writer,
}

struct Scene {
    cluster: Cluster,
    /// Before the first marked value.
    start: u64,
    /// When each place had its first marked value, and its second.
    first: u64,
    second: u64,
    /// The changes that wrote the second values of the ConfigMap and of the Secret.
    map_change: u64,
    secret_change: u64,
}

struct Objects {
    /// These get new values.
    staying: Vec<Value>,
    /// These are deleted with their first values.
    deleted: Vec<Value>,
}

#[test]
#[ignore = "long"]
fn full_no_command_route_or_tool_shows_a_masked_value() {
    let mut scene = Scene::plant(cluster());
    scene.reckon("backup create --backup BACKUP");

    std::thread::scope(|threads| {
        for user in User::ALL {
            let scene = &scene;
            for check in [commands::check, routes::check, mcp::check] {
                threads.spawn(move || check(scene, user));
            }
        }
    });
    commands::check_the_backup(&scene);

    // The writer sees only masks, and yet brings every value back.
    let output = scene.run(
        User::Writer,
        "restore -n shop --at FIRST --keep secrets --yes",
    );
    assert!(output.status.success(), "{}", said_by(&output));
    let present = scene.present_objects();
    assert!(!present.contains("***"), "{present}");
    assert_has_every_place("the restored objects", &present);
    scene.cluster.stop();
}

fn cluster() -> Cluster {
    Cluster::start(Options {
        agents: 0,
        simulated_nodes: 1,
        flags: &["--servers=1"],
    })
}

impl User {
    const ALL: [Self; 4] = [
        Self::Administrator,
        Self::Viewer,
        Self::Auditor,
        Self::Writer,
    ];

    fn sees_removed_values(self) -> bool {
        matches!(self, Self::Administrator | Self::Auditor)
    }

    /// Fails if the text has a Secret's value, or a removed value that this user may not see.
    fn assert_no_leak(self, what: &str, text: &str) {
        let removed = REMOVED.iter().filter(|_| !self.sees_removed_values());
        for mark in SECRET.iter().chain(removed) {
            if let Some(at) = text.find(mark) {
                let start = text.floor_char_boundary(at.saturating_sub(600));
                let end = text.floor_char_boundary(at + 100);
                panic!("{self:?} reads {mark} in {what}: {}", &text[start..end]);
            }
        }
    }
}

fn assert_has_every_place(what: &str, text: &str) {
    for place in PLACES {
        assert!(
            text.contains(&format!("vanished-{place}")),
            "{what}: no {place}"
        );
    }
    assert!(text.contains(REMOVED[1]), "{what}: no binaryData");
}

/// Each value is `PREFIX-PLACE-VERSION`.
fn objects(prefix: &str, version: u32) -> Objects {
    let value = |place: &str| format!("{prefix}-{place}-{version}");
    let spec = |owner: &str| {
        let value = |field: &str| value(&format!("{owner}-{field}"));
        json!({
            "terminationGracePeriodSeconds": 0,
            "initContainers": [{"name": "init", "image": "web", "args": [value("init")]}],
            "containers": [{
                "name": "web", "image": "web", "command": [value("command")], "args": [value("args")],
                "env": [{"name": "PASSWORD", "value": value("env")}],
                "livenessProbe": {"exec": {"command": [value("probe")]}},
            }],
        })
    };
    let template =
        |owner: &str| json!({"metadata": {"labels": {"app": owner}}, "spec": spec(owner)});
    let workload = |owner: &str| json!({"revisionHistoryLimit": 0, "selector": {"matchLabels": {"app": owner}}, "template": template(owner)});
    let object = |api_version: &str, kind: &str, mut fields: Value| {
        fields["apiVersion"] = api_version.into();
        fields["kind"] = kind.into();
        fields["metadata"]["name"] = "app".into();
        fields["metadata"]["namespace"] = "shop".into();
        fields
    };

    let mut job = template("cronjob");
    job["spec"]["restartPolicy"] = "Never".into();
    #[rustfmt::skip]
    let staying = vec![
        object("v1", "Secret", json!({"stringData": {"password": format!("hush-hush-{version}")}})),
        object("v1", "ConfigMap", json!({"data": {"password": value("data")}, "binaryData": {"key": STANDARD.encode(value("binary"))}})),
        object("v1", "Service", json!({
            "metadata": {"annotations": {"kapp.k14s.io/original": value("annotation")}}, "spec": {"ports": [{"port": 80}]},
        })),
        object("apps/v1", "Deployment", json!({"spec": workload("deployment")})),
        object("batch/v1", "CronJob", json!({"spec": {"schedule": "0 0 29 2 *", "jobTemplate": {"spec": {"template": job}}}})),
        object("example.com/v1", "Widget", json!({"spec": {"worker": template("widget")}})),
    ];
    let deleted = vec![
        object("v1", "Pod", json!({"spec": spec("pod")})),
        object(
            "apps/v1",
            "StatefulSet",
            json!({"spec": workload("statefulset")}),
        ),
    ];
    Objects { staying, deleted }
}

impl Scene {
    fn plant(cluster: Cluster) -> Self {
        let mut scene = Self {
            cluster,
            start: 0,
            first: 0,
            second: 0,
            map_change: 0,
            secret_change: 0,
        };
        scene.create_users();
        scene.start = scene.revision();

        let Objects { staying, deleted } = objects("vanished", 1);
        scene.apply(&[staying, deleted].concat());
        scene.first = scene.revision();

        scene.apply(&objects("vanished", 2).staying);
        scene.second = scene.revision();
        [scene.map_change, scene.secret_change] = ["configmap", "secret"].map(|kind| {
            let get = format!("get {kind}/app -n shop -o jsonpath={{.metadata.resourceVersion}}");
            scene.kubectl(&get).parse().unwrap()
        });

        scene.apply(&objects("public", 3).staying);
        scene.kubectl("delete pod/app statefulset/app -n shop");
        wait::until("the old pods and ReplicaSets are gone", 60, || {
            let present = scene.present_objects();
            (!present.contains(REMOVED[0])).then_some(()).ok_or(present)
        });
        scene
    }

    fn create_users(&self) {
        self.cluster.apply(SETUP);
        for (user, role) in [
            (User::Viewer, "view"),
            (User::Auditor, "reckon:auditor"),
            (User::Writer, "view"),
            (User::Writer, "writer"),
            (User::Writer, "reckon:restorer"),
        ] {
            let bind = format!("--clusterrole {role} --user {user:?}");
            self.kubectl(&format!("create clusterrolebinding {user:?}-{role} {bind}"));
        }
        for user in [User::Viewer, User::Auditor, User::Writer] {
            let kubeconfig = self.reckon(&format!("kubeconfig --user {user:?}"));
            fs::write(self.kubeconfig(user), kubeconfig).unwrap();
        }
        self.kubectl("wait --for=condition=Established crd/widgets.example.com");
        self.kubectl("wait --for=create serviceaccount/default -n shop");
    }

    /// With kubectl, which keeps a copy of each object in an annotation.
    fn apply(&self, objects: &[Value]) {
        let list = json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string();
        self.cluster.apply(&list);
        self.kubectl("rollout status deployment/app -n shop --timeout=60s");
        fs::write(self.cluster.path("applied.json"), list).unwrap();
    }

    fn present_objects(&self) -> String {
        self.kubectl("get all,configmaps,controllerrevisions,widgets -n shop -o json")
    }

    fn revision(&self) -> u64 {
        let answer = self.cluster.api(1).get("/reckon/v1/revision");
        answer.body["revision"].as_u64().unwrap()
    }

    fn kubeconfig(&self, user: User) -> PathBuf {
        match user {
            User::Administrator => self.cluster.kubeconfig(),
            _ => self.cluster.path(&format!("{user:?}.kubeconfig")),
        }
    }

    fn kubectl(&self, line: &str) -> String {
        self.cluster.kubectl(&Vec::from_iter(line.split(' ')))
    }

    /// Replaces the words in capitals that stand for revisions and files.
    fn expand(&self, text: &str) -> String {
        let path = |name| self.cluster.path(name).display().to_string();
        text.replace("START", &self.start.to_string())
            .replace("FIRST", &self.first.to_string())
            .replace("SECOND", &self.second.to_string())
            .replace("MAP_CHANGE", &self.map_change.to_string())
            .replace("SECRET_CHANGE", &self.secret_change.to_string())
            .replace("MANIFEST", &path("applied.json"))
            .replace("BACKUP", &format!("file://{}", path("backup")))
    }

    fn command(&self, user: User, line: &str) -> Command {
        let mut command = Command::new(reckon());
        command.env("KUBECONFIG", self.kubeconfig(user));
        command.args(self.expand(line).split_whitespace());
        command
    }

    fn run(&self, user: User, line: &str) -> Output {
        run(&mut self.command(user, line), "")
    }

    /// As the administrator. It must succeed.
    fn reckon(&self, line: &str) -> String {
        let output = self.run(User::Administrator, line);
        assert!(output.status.success(), "{line}: {}", said_by(&output));
        String::from_utf8(output.stdout).unwrap()
    }
}
