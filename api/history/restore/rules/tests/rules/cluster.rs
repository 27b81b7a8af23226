//! Carries out the lines of a script that write and show objects.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use admission::Random;
use admission::plugins::Chain;
use admission::write::{Environment, Origin, Overlay, Transaction, Write};
use eventstore::{Actor, Command, Facts, Intent, Key};
use gitops::Links;
use kinds::catalog::Catalog;
use kinds::kind::Kind;
use past::operation::Operations;
use past::{Bounds, History, Moment, Reader};
use protocol::RestoreResult;
use restore_rules::definitions::RestoreCatalog;
use serde_json::{Value, json};
use types::deletion::{DeleteOptions, Propagation};
use types::json::ensure_map;
use types::write::Operation;
use uuid::Uuid;

use crate::memory::{Administrator, Memory, Request};

pub struct Cluster {
    pub history: Arc<Memory>,
    pub catalogs: RestoreCatalog,
    pub last: RestoreResult,
    pub meanwhile: Vec<String>,
    pub bounds: Bounds,
    pub caller: Administrator,
    pub is_mirror: bool,
    random: Random,
    variables: BTreeMap<String, String>,
}

fn yaml(text: &str) -> Value {
    if text.is_empty() {
        json!({})
    } else {
        encoding::yaml::parse(text.as_bytes()).unwrap().0
    }
}

fn merge(object: &mut Value, patch: Value) {
    let Value::Object(fields) = patch else {
        return *object = patch;
    };
    for (name, value) in fields {
        if value.is_null() {
            ensure_map(object).shift_remove(&name);
        } else {
            merge(&mut object[name], value);
        }
    }
}

fn propagated(propagation: Propagation) -> Operation {
    Operation::Delete(DeleteOptions {
        propagation: Some(propagation),
        ..DeleteOptions::default()
    })
}

fn word(text: &str) -> (&str, &str) {
    text.split_once(' ').unwrap_or((text, ""))
}

/// What a valid object of the kind needs. A StatefulSet has the claim template `data`.
fn template(kind: &str) -> Value {
    let (pod, claim) = (
        yaml("{containers: [{name: c, image: i}]}"),
        yaml("{accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}"),
    );
    let mut workload = json!({"selector": {"matchLabels": {"a": "b"}}, "template": {"metadata": {"labels": {"a": "b"}}, "spec": pod}});
    json!({"spec": match kind {
    "Pod" => pod, "PersistentVolumeClaim" => claim, "Service" => yaml("{ports: [{port: 80}]}"), "Deployment" | "ReplicaSet" | "DaemonSet" => workload,
    "StatefulSet" => { workload["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": claim}]); workload }
    _ => return json!({}),
    }})
}

/// The same numbers for the same start.
pub fn counting_random(start: u64) -> Random {
    let counter = AtomicU64::new(start);
    Random::new(move || {
        counter
            .fetch_add(1, Ordering::Relaxed)
            .wrapping_mul(0x9e37_79b9_7f4a_7c15)
    })
}

impl Cluster {
    pub fn new(level: u32) -> Self {
        let random = counting_random(1);
        let mut cluster = Self {
            history: Arc::default(),
            catalogs: RestoreCatalog::new(Catalog::builtin(), Arc::default()),
            last: RestoreResult::default(),
            meanwhile: Vec::new(),
            bounds: Bounds::default(),
            caller: Administrator::default(),
            is_mirror: false,
            random,
            variables: BTreeMap::new(),
        };
        // The first event cannot have facts.
        let bootstrap = Request {
            facts: Facts::default(),
            ..cluster.request("controller")
        };
        cluster.history.apply(
            &bootstrap,
            Intent::Bootstrap,
            Vec::new(),
            Command::Bootstrap {
                cluster: Uuid::max(),
                level,
            },
        );
        for object in [
            "namespaces/default",
            "namespaces/kube-system",
            "serviceaccounts/default",
        ] {
            cluster.write("controller", "create", object, json!({}));
        }
        cluster.line("define example.com Database Namespaced");
        cluster
    }

    pub fn request(&self, who: &str) -> Request {
        let (who, session) = who.split_once('#').map_or((who, None), |(who, it)| {
            (who, Some(Uuid::from_u128(it.parse().unwrap())))
        });
        let (who, manager) = who.split_once('+').unwrap_or((who, "client"));
        let actor = match who {
            "controller" => Actor::Server { name: who.into() },
            _ => Actor::User {
                user: who
                    .replace("sa:", "system:serviceaccount:default:")
                    .replace("node:", "system:node:")
                    .into(),
                groups: Vec::new(),
                impersonator: None,
                client: "client".into(),
                address: "".into(),
            },
        };
        Request {
            id: self.random.uid(),
            actor,
            facts: Facts {
                session,
                manager: Some(manager.into()),
                ..Facts::default()
            },
        }
    }

    pub fn environment(&self, origin: Origin, request: &Request) -> Environment {
        Environment {
            origin,
            actor: request.actor.clone(),
            requester: None,
            dry_run: false,
            now: self.history.view().time(),
            random: self.random.clone(),
            plugins: Arc::new(Chain::builtin(300)),
            dynamic: Default::default(),
            service_cidr: "10.96.0.0/16".into(),
            sealer: None,
        }
    }

    pub fn catalog(&mut self) -> Catalog {
        let view = self.history.view();
        self.catalogs
            .build(&Moment::now(view.clone()), &view, None)
            .unwrap()
    }

    /// `PLURAL/[NAMESPACE/]NAME`, with `pvc` and `pv` for short.
    fn resolve(&mut self, object: &str) -> (Kind, Key) {
        let (plural, rest) = object.split_once('/').unwrap();
        let plural = match plural {
            "pvc" => "persistentvolumeclaims",
            "pv" => "persistentvolumes",
            other => other,
        };
        let kind = self
            .catalog()
            .stored()
            .find(|kind| kind.plural == plural)
            .unwrap()
            .clone();
        let (namespace, name) = rest
            .split_once('/')
            .unwrap_or((if kind.namespaced { "default" } else { "" }, rest));
        let key = Key::new(kind.resource(), namespace, name);
        (kind, key)
    }

    fn get(&mut self, object: &str) -> Value {
        let key = self.resolve(object).1;
        self.history
            .view()
            .get(&key)
            .map_or_default(|it| it.to_value())
    }

    pub fn line(&mut self, line: &str) -> Vec<String> {
        let mut line = self
            .variables
            .iter()
            .fold(line.to_owned(), |line, (name, value)| {
                line.replace(name, value)
            });
        if let Some((before, rest)) = line.split_once("$owner(") {
            let (object, after) = rest.split_once(')').unwrap();
            let it = self.get(object);
            let owner = json!([{"apiVersion": it["apiVersion"], "kind": it["kind"], "name": it["metadata"]["name"], "uid": it["metadata"]["uid"], "controller": true}]);
            line = format!("{before}ownerReferences: {owner}{after}");
        }
        let (first, rest) = word(&line);
        let (second, (third, tail)) = (word(rest).0, word(word(rest).1));
        match first {
            "mark" => drop(
                self.variables
                    .insert(format!("${rest}"), self.history.view().revision.to_string()),
            ),
            "operation" => {
                let id = self.newest_operation().to_string();
                self.variables.insert(format!("${rest}"), id);
            }
            "meanwhile" => self.meanwhile.push(rest.to_owned()),
            "bound" => self.bounds.versions = second.parse().unwrap(),
            "forbid" => self.caller.forbidden = Some(second.to_owned()),
            "prune" => drop(
                self.history
                    .pruned
                    .lock()
                    .unwrap()
                    .insert(second.to_owned()),
            ),
            "define" => self.define(second, third, tail),
            "bind" => self.bind(second, third, yaml(tail)),
            "ready" => {
                let mut pod = json!({"spec": {"nodeName": "n"}});
                merge(&mut pod, yaml(word(rest).1));
                self.write("controller", "create", second, pod);
                self.write(
                    "node:n",
                    "status",
                    second,
                    yaml("{status: {phase: Running, conditions: [{type: Ready, status: 'True'}]}}"),
                );
                let uid = self.get(second)["metadata"]["uid"].to_string();
                self.variables.insert("$uid".to_owned(), uid);
            }
            "show" => return vec![self.show(second, word(rest).1)],
            "recover" => return self.recover(second.parse().unwrap(), third, tail),
            "run" => {
                let mut request = json!({"namespace": "default"});
                merge(&mut request, yaml(rest));
                return self.run(request);
            }
            "try" => {
                let history = self.history.clone();
                return history.on_trial(|| self.line(&format!("run {rest}")));
            }
            "preview" => {
                let lines = self.line(&format!("try {{dryRun: true, {}", &rest[1..]));
                let token = self.last.confirmation.clone().unwrap();
                self.variables.insert("$token".to_owned(), token);
                return lines;
            }
            "yes" => return self.run(self.last.questions[0].yes.request.clone()),
            "no" => return self.run(self.last.questions[0].no.request.clone()),
            "afterwards" => {
                let command = self.last.taken_back[0].afterwards.clone();
                return self.run(command.unwrap().request);
            }
            "cure" => {
                return self
                    .last
                    .cures
                    .clone()
                    .into_iter()
                    .flat_map(|it| self.run(it.request))
                    .collect();
            }
            who => self.write(who, second, third, yaml(tail)),
        }
        Vec::new()
    }

    fn newest_operation(&self) -> Uuid {
        let reader = Reader::new(self.history.clone());
        let write = &reader.changes_at(reader.view().revision).unwrap()[0];
        let operation = Operations::new(&reader).of(write, &Links::new(&reader));
        operation.unwrap().id().unwrap()
    }

    fn write(&mut self, who: &str, verb: &str, name: &str, patch: Value) {
        let ((kind, key), request, mut object) =
            (self.resolve(name), self.request(who), self.get(name));
        if object.is_null() {
            object = template(&kind.kind);
            merge(
                &mut object,
                json!({"apiVersion": kind.api_version(), "kind": kind.kind, "metadata": {"name": key.name, "namespace": kind.namespaced.then_some(&key.namespace)}}),
            );
        }
        merge(&mut object, patch);
        let deletion = Intent::Delete {
            grace_s: None,
            propagation: "".into(),
        };
        let (intent, operation) = match verb {
            "create" => (Intent::Create, Operation::Create(object)),
            "find" => (Intent::Listed { is_first: true }, Operation::Create(object)),
            "patch" => (Intent::Update, Operation::Update(object)),
            "status" => (Intent::Status, Operation::Status(object)),
            "delete" => (deletion, Operation::Delete(DeleteOptions::default())),
            "foreground" => (deletion, propagated(Propagation::Foreground)),
            "orphan" => (deletion, propagated(Propagation::Orphan)),
            "remove" => (deletion, Operation::Delete(DeleteOptions::immediately())),
            other => panic!("unknown verb {other}"),
        };
        let manager = request
            .facts
            .manager
            .as_ref()
            .filter(|_| who != "controller" && !matches!(operation, Operation::Delete(_)))
            .map(ToString::to_string);
        let env = self.environment(Origin::Client, &request);
        let mut transaction = Transaction::new(&env, Overlay::new(self.history.view()));
        transaction
            .write(Write {
                manager,
                ..Write::new(&kind, key, operation)
            })
            .unwrap();
        let prepared = transaction.finish();
        self.history.apply(
            &request,
            intent,
            prepared.expectations,
            Command::Objects(prepared.changes),
        );
        let event = self
            .history
            .event_at(self.history.view().revision)
            .unwrap()
            .unwrap();
        self.variables.extend(
            event
                .command_id()
                .map(|id| ("$command".to_owned(), id.to_string())),
        );
    }

    fn define(&mut self, group: &str, kind: &str, scope: &str) {
        let plural = (kind.to_lowercase() + "s").replace("rys", "ries");
        let version = yaml(
            "{name: v1, served: true, storage: true, subresources: {status: {}}, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}",
        );
        let (name, spec) = (
            format!("customresourcedefinitions/{plural}.{group}"),
            json!({"group": group, "scope": scope, "names": {"kind": kind, "plural": plural}, "versions": [version]}),
        );
        self.write("controller", "create", &name, json!({"metadata": {"annotations": {"api-approved.kubernetes.io": "unapproved"}}, "spec": spec}));
        let status = json!({"acceptedNames": self.get(&name)["spec"]["names"], "conditions": [{"type": "Established", "status": "True"}]});
        self.write("controller", "status", &name, json!({"status": status}));
    }

    /// `$VOLUME` becomes the volume's name.
    fn bind(&mut self, claim: &str, volume: &str, mut patch: Value) {
        let id = Uuid::from_u128(u128::from(volume.bytes().last().unwrap() % 16)).to_string();
        let name = if volume == "csi" {
            volume.to_owned()
        } else {
            format!("pvc-{id}")
        };
        let objects = [format!("pvc/{claim}"), format!("pv/{name}")];
        patch["spec"]["volumeName"] = json!(name);
        self.write("controller", "create", &objects[0], patch);
        let mut spec = yaml(
            "{accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, persistentVolumeReclaimPolicy: Delete}",
        );
        spec["csi"] = types::local_volume::source(&id, "n");
        spec["claimRef"] = json!({"namespace": "default", "name": claim, "uid": self.get(&objects[0])["metadata"]["uid"]});
        self.write(
            "controller",
            "create",
            &objects[1],
            json!({"metadata": {"annotations": {"reckon.dev/directory": "Present"}}, "spec": spec}),
        );
        for object in objects {
            self.write(
                "controller",
                "status",
                &object,
                json!({"status": {"phase": "Bound"}}),
            );
        }
        self.variables.insert(format!("${volume}"), name);
    }

    fn show(&mut self, name: &str, pointers: &str) -> String {
        let key = self.resolve(name).1;
        let Some(object) = self.history.view().get(&key).cloned() else {
            return "absent".to_owned();
        };
        let identity = |it: &eventstore::Object| (it.uid(), it.stamps.created);
        let created = self
            .history
            .changes(&key, u64::MAX)
            .into_iter()
            .filter(|it| it.before.is_none());
        let number = created
            .filter_map(|it| it.after)
            .position(|it| identity(&it) == identity(&object))
            .unwrap()
            + 1;
        let fields: String = pointers
            .split_whitespace()
            .map(|it| format!(" {}", object.to_value().pointer(it).unwrap_or(&Value::Null)))
            .collect();
        crate::requests::short(&format!(
            "uid {number}{}{fields}",
            if object.is_terminating() {
                " terminating"
            } else {
                ""
            }
        ))
    }
}
