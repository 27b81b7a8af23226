//! Carries out the lines of a script. Objects are stored as they are written, without defaults or admission.

use eventstore::{
    Actor, Body, Change, Command, Facts, Intent, Key, MAX_SUPPORTED_VERSION, Mutation, State, Time,
};
use kinds::catalog::Catalog;
use serde_json::{Value, json};
use types::json::ensure_map;
use uuid::Uuid;

use crate::answers;
use crate::managers::{self, Sync};
use crate::memory::{Memory, apply};
use crate::operations::Running;

const CONTROLLER: &str = "controller";
/// 2027-01-01T00:00:00Z
const START_S: i64 = 1_798_761_600;

pub struct Cluster {
    pub memory: Memory,
    pub sync: Option<Sync>,
    pub running: Option<Running>,
    now: Time,
    uids: u128,
}

fn yaml(text: &str) -> Value {
    match text {
        "" => json!({}),
        text => encoding::yaml::parse(text.as_bytes()).unwrap().0,
    }
}

fn merge(object: &mut Value, patch: Value) {
    let Value::Object(fields) = patch else {
        return *object = patch;
    };
    for (name, value) in fields {
        match value {
            Value::Null => drop(ensure_map(object).shift_remove(&name)),
            value => merge(&mut object[name], value),
        }
    }
}

fn word(text: &str) -> (&str, &str) {
    text.split_once(' ').unwrap_or((text, ""))
}

impl Cluster {
    pub fn new() -> Self {
        let memory = Memory {
            catalog: Catalog::builtin(),
            state: State::default(),
            events: Vec::new(),
            certificate_end: None,
            hidden: Vec::new(),
            is_member: false,
            is_mirror: false,
        };
        let mut cluster = Self {
            memory,
            sync: None,
            running: None,
            now: Time::from_s(START_S),
            uids: 0,
        };
        let bootstrap = Command::Bootstrap {
            cluster: Uuid::max(),
            level: MAX_SUPPORTED_VERSION,
        };
        cluster.record(CONTROLLER, Intent::Bootstrap, bootstrap);
        cluster.line("controller create namespaces/default & serviceaccounts/default");
        cluster.line(
            "controller create nodes/n {status: {conditions: [{type: Ready, status: 'True'}]}}",
        );
        cluster
    }

    pub fn line(&mut self, line: &str) -> Vec<String> {
        let line = self.with_uid(&self.with_owner(line));
        let (first, rest) = word(&line);
        let (second, tail) = word(rest);
        match first {
            "why" => {
                return answers::why(
                    &self.memory,
                    self.now,
                    (!rest.is_empty()).then(|| self.key(rest)),
                );
            }
            "elsewhere" => return answers::elsewhere(&self.memory, self.now, &self.key(rest)),
            "times" => return answers::times(&self.memory, self.now, &self.key(rest)),
            "repeat" => {
                for count in 0..second.parse::<usize>().unwrap() {
                    self.line(&tail.replace("$n", &count.to_string()));
                }
            }
            "begin" => self.begin(rest),
            "end" => self.end(),
            "as" if rest == "member" => self.memory.is_member = true,
            "as" if rest == "mirror" => self.memory.is_mirror = true,
            "wait" => self.now = self.now.plus_ms(1_000 * rest.parse::<i64>().unwrap()),
            "certificate" => self.memory.certificate_end = Time::parse(rest),
            "hide" => self.memory.hidden.push(rest.to_owned()),
            "tools" => self.install_tools(),
            "define" => self.define("example.com", second, tail),
            "sync" => self.begin_sync(rest),
            "synced" => self.end_sync(),
            "app" => self.app(second, yaml(tail)),
            "pod" => self.pod(second, tail),
            who => {
                let objects = tail
                    .split(" & ")
                    .map(word)
                    .map(|(name, patch)| (name.to_owned(), yaml(patch)));
                self.write(who, second, objects.collect());
            }
        }
        Vec::new()
    }

    fn with_owner(&self, line: &str) -> String {
        let Some((before, rest)) = line.split_once("$owner(") else {
            return line.to_owned();
        };
        let (object, after) = rest.split_once(')').unwrap();
        format!("{before}ownerReferences: {}{after}", self.owned_by(object))
    }

    fn with_uid(&self, line: &str) -> String {
        let Some((before, rest)) = line.split_once("$uid(") else {
            return line.to_owned();
        };
        let (object, after) = rest.split_once(')').unwrap();
        format!("{before}{}{after}", self.get(object)["metadata"]["uid"])
    }

    fn owned_by(&self, object: &str) -> Value {
        let owner = self.get(object);
        let metadata = &owner["metadata"];
        json!([{"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": metadata["name"], "uid": metadata["uid"], "controller": true}])
    }

    fn key(&self, object: &str) -> Key {
        let (plural, name) = object.split_once('/').unwrap();
        let kind = self.memory.catalog.by_word(plural).unwrap();
        Key::new(
            kind.resource(),
            if kind.namespaced { "default" } else { "" },
            name,
        )
    }

    pub fn get(&self, object: &str) -> Value {
        let stored = self.memory.state.view().get(&self.key(object));
        stored.map_or_default(|it| it.to_value())
    }

    /// One second after the last.
    fn record(&mut self, who: &str, intent: Intent, command: Command) {
        let (client, intent) = managers::request(who, intent, &command);
        let actor = match who {
            CONTROLLER => Actor::Server { name: who.into() },
            user => Actor::User {
                user: user.replace("sa:", "system:serviceaccount:default:").into(),
                groups: Vec::new(),
                impersonator: None,
                client: client.into(),
                address: "".into(),
            },
        };
        self.now = self.now.plus_ms(1_000);
        let running = self.running.as_ref().filter(|it| it.user == who);
        let (intent, facts) = match running {
            Some(running) => running.recorded(intent),
            None => (intent, Facts::default()),
        };
        let event = apply(
            &mut self.memory.state,
            self.now,
            actor,
            (intent, facts),
            command,
        );
        self.memory
            .events
            .push((event.unwrap(), self.memory.state.view().clone()));
    }

    fn write(&mut self, who: &str, verb: &str, objects: Vec<(String, Value)>) {
        let intent = match verb {
            "create" => Intent::Create,
            "find" => Intent::Listed { is_first: true },
            "relist" => Intent::Listed { is_first: false },
            "status" => Intent::Status,
            _ => Intent::Update,
        };
        let changes = objects
            .into_iter()
            .map(|(name, patch)| self.change(who, verb, &name, patch));
        let command = Command::Objects(changes.collect());
        self.record(who, intent, command);
    }

    fn change(&mut self, who: &str, verb: &str, name: &str, patch: Value) -> Change {
        let key = self.key(name);
        let mut object = self.get(name);
        let kind = self.memory.catalog.by_resource(&key.resource).unwrap();
        merge(
            &mut object,
            json!({"apiVersion": kind.api_version(), "kind": kind.kind, "metadata": {"name": key.name}}),
        );
        if kind.namespaced {
            object["metadata"]["namespace"] = "default".into();
        }
        if verb == "create" {
            merge(&mut object, managers::defaults(&kind.kind, &key.name));
        }
        if let Some(Sync { manager, .. }) = &self.sync
            && who == managers::controller(manager)
            && name != manager
        {
            let marks = managers::marks(&self.get(manager), &object);
            merge(&mut object, marks);
        }
        if gitops::is_manager(&key.resource) && (verb == "create" || patch["spec"].is_object()) {
            let generation = object["metadata"]["generation"].as_u64().unwrap_or(0);
            object["metadata"]["generation"] = json!(generation + 1);
        }
        if let Some(running) = self.running.as_ref().filter(|it| it.user == who) {
            merge(&mut object, running.marks());
        }
        merge(&mut object, patch);
        let body = Body::cut(&object).unwrap();
        self.uids += 1;
        let what = match verb {
            "delete" => Mutation::Remove,
            "terminate" => Mutation::Put {
                body,
                delete_grace_s: Some(0),
            },
            "find" => Mutation::Copy {
                body,
                uid: Uuid::from_u128(self.uids),
                created: Time::from_s(START_S - 3_600),
                deletion: None,
            },
            _ => Mutation::Create {
                body,
                uid: Uuid::from_u128(self.uids),
            },
        };
        Change { key, what }
    }

    fn app(&mut self, name: &str, patch: Value) {
        let mut container = json!({"name": "main", "image": "app:1"});
        merge(&mut container, patch);
        let labels = json!({"app": name});
        let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [container]}});
        let workload = json!({"spec": {"replicas": 1, "template": template}});
        let service =
            json!({"spec": {"selector": labels, "ports": [{"port": 80, "targetPort": 80}]}});
        let objects = vec![
            (format!("statefulsets/{name}"), workload),
            (format!("services/{name}"), service),
        ];
        let manager = self.sync.as_ref().map(|it| it.manager.as_str());
        self.write(
            manager.map_or("deployer", managers::controller),
            "create",
            objects,
        );
        self.pod(name, "new");
        if !self.get(&format!("pods/{name}-0")).is_null() && self.can_start(name) {
            self.pod(name, "ready");
            self.line("wait 60");
        }
    }

    fn can_start(&self, name: &str) -> bool {
        let pod = self.get(&format!("pods/{name}-0"));
        let mut needs = types::pod::references::sources(&pod, "")
            .into_iter()
            .filter(|it| !it.is_optional());
        needs.all(|it| {
            !self
                .get(&format!("{}/{}", it.reference.resource, it.reference.name))
                .is_null()
        })
    }

    fn pod(&mut self, app: &str, state: &str) {
        let name = format!("pods/{app}-0");
        let workload = format!("statefulsets/{app}");
        if matches!(state, "new" | "gone") && !self.get(&name).is_null() {
            self.write(CONTROLLER, "delete", vec![(name.clone(), json!({}))]);
        }
        if state == "new" {
            let owner = self.get(&workload);
            let mut pod = owner["spec"]["template"].clone();
            merge(
                &mut pod,
                json!({"metadata": {"ownerReferences": self.owned_by(&workload)}, "spec": {"nodeName": "n"}, "status": {"phase": "Pending"}}),
            );
            self.write(CONTROLLER, "create", vec![(name, pod)]);
        } else if state != "gone" {
            let status = self.pod_status(&name, state);
            self.write(CONTROLLER, "status", vec![(name, status)]);
        }
        let is_ready = state == "ready";
        let subsets = if is_ready {
            json!([{"addresses": [{}]}])
        } else {
            json!([])
        };
        let reports = vec![
            (
                workload,
                json!({"status": {"availableReplicas": u8::from(is_ready), "updatedReplicas": 1}}),
            ),
            (format!("endpoints/{app}"), json!({"subsets": subsets})),
        ];
        self.write(CONTROLLER, "status", reports);
    }

    fn pod_status(&self, name: &str, state: &str) -> Value {
        let mut container = self.get(name)["status"]["containerStatuses"][0].clone();
        let restarts = container["restartCount"].as_i64().unwrap_or(0);
        let now = self.now.to_string();
        let started = container["state"]["running"]["startedAt"]
            .as_str()
            .unwrap_or(&now)
            .to_owned();
        let crashed = |code: u8, reason: &str| {
            let run = json!({"exitCode": code, "reason": reason, "startedAt": started, "finishedAt": now});
            json!({"restartCount": restarts + 1, "state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": {"terminated": run}})
        };
        let patch = match state {
            "ready" | "unready" => {
                json!({"restartCount": restarts, "state": {"running": {"startedAt": started}}})
            }
            "crashing" => crashed(1, "Error"),
            "oom" => crashed(137, "OOMKilled"),
            "unstartable" => {
                json!({"state": {"waiting": {"reason": "CreateContainerConfigError"}}})
            }
            other => panic!("unknown state {other}"),
        };
        merge(
            &mut container,
            json!({"name": "main", "ready": state == "ready", "state": null}),
        );
        merge(&mut container, patch);
        let ready =
            json!({"type": "Ready", "status": if state == "ready" { "True" } else { "False" }});
        json!({"status": {"phase": "Running", "conditions": [ready], "containerStatuses": [container]}})
    }
}
