//! Transactions against a real state: what they propose, and what apply makes of it.

mod addresses;
mod classes;
mod evictions;
mod limit_ranges;
mod node_ports;
mod node_restriction;
mod pod_plugins;
mod pod_security;
mod quotas;
mod replicas;
mod requests;
mod selectors;
mod status_and_param_rights;
mod upgrade;

use super::*;
use crate::plugins::Chain;
use crate::{Attributes, Effects, Plugin, Random};
use eventstore::{
    Actor, Body, Cause, Change, Command, Entry, Expected, Intent, Key, Mutation, Outcome, Position,
    Proposal, ProposalId, Salt, State, Time,
};
use kinds::catalog::Catalog;
use kinds::kind::Checked;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use types::deletion::DeleteOptions;
use types::write::Operation::{self, Bind, Create, Delete, Record, Status, Update};

struct Cluster {
    state: State,
    env: Environment,
}

impl Cluster {
    fn new(origin: Origin) -> Self {
        Self::at_level(origin, eventstore::MAX_SUPPORTED_VERSION)
    }

    fn at_level(origin: Origin, level: u32) -> Self {
        let counter = AtomicU64::new(0);
        let env = Environment {
            requester: None,
            sealer: None,
            origin,
            actor: Actor::Server {
                name: "test".into(),
            },
            dry_run: false,
            now: Time::from_s(1_000),
            random: Random::new(move || counter.fetch_add(1, Ordering::Relaxed)),
            plugins: Arc::new(Chain::builtin(300)),
            dynamic: Default::default(),
            service_cidr: "10.96.0.0/16".into(),
        };
        let mut cluster = Self {
            state: State::default(),
            env,
        };
        let found = Command::Bootstrap {
            cluster: Default::default(),
            level,
        };
        assert!(cluster.apply(Vec::new(), found));
        cluster.store(Key::namespace_object("default"), &named("default"));
        cluster.store(key("serviceaccounts", "default"), &named("default"));
        cluster
    }

    fn apply(&mut self, expectations: Vec<eventstore::Expectation>, command: Command) -> bool {
        let index = self.state.view().position.index + 1;
        let id = ProposalId {
            uuid: Default::default(),
            attempt: index as u32,
        };
        let proposals = vec![Proposal {
            id,
            actor: self.env.actor.clone(),
            cause: Cause::default(),
            intent: Intent::Update,
            first_sent: index,
            salt: Salt::default(),
            expectations,
            command,
        }];
        let entry = Entry {
            clock: self.env.now,
            proposals,
        };
        let applied = self.state.apply(Position { term: 1, index }, &entry);
        matches!(applied.outcomes[0].1, Outcome::Accepted { .. })
    }

    /// Stores an object without the write path, as an earlier release may have.
    fn store(&mut self, key: Key, object: &Value) {
        let what = Mutation::Put {
            body: Body::cut(object).unwrap(),
            delete_grace_s: None,
        };
        assert!(self.apply(Vec::new(), Command::Objects(vec![Change { key, what }])));
    }

    fn overlay(&self) -> Overlay {
        Overlay::new(self.state.view().clone())
    }

    fn prepare(&self, overlay: Overlay, writes: Vec<Write>) -> Result<Prepared, Refusal> {
        let mut transaction = Transaction::new(&self.env, overlay);
        for write in writes {
            transaction.write(write)?;
        }
        Ok(transaction.finish())
    }

    /// Applies the writes as one proposal, and lists its changes.
    fn commit(&mut self, writes: Vec<Write>) -> Result<Vec<String>, Stage> {
        let prepared = self
            .prepare(self.overlay(), writes)
            .map_err(|refusal| refusal.stage)?;
        let describe = |change: &Change| match &change.what {
            Mutation::Put {
                delete_grace_s: None,
                ..
            } => format!("put {}", change.key),
            Mutation::Put {
                delete_grace_s: Some(grace_s),
                ..
            } => format!("mark {} {grace_s}", change.key),
            Mutation::Create { .. } | Mutation::Copy { .. } => format!("create {}", change.key),
            Mutation::Remove => format!("remove {}", change.key),
        };
        let changes = prepared.changes.iter().map(describe).collect();
        assert!(self.apply(prepared.expectations, Command::Objects(prepared.changes)));
        Ok(changes)
    }

    fn get(&self, resource: &str, name: &str) -> Value {
        self.state
            .view()
            .get(&key(resource, name))
            .unwrap()
            .to_value()
    }
}

fn key(resource: &str, name: &str) -> Key {
    Key::new(resource, "default", name)
}

fn write(resource: &str, name: &str, operation: Operation) -> Write {
    let catalog = Catalog::builtin();
    Write::new(
        catalog.by_resource(resource).unwrap(),
        key(resource, name),
        operation,
    )
}

fn named(name: &str) -> Value {
    json!({"metadata": {"name": name, "namespace": "default"}})
}

fn pod(name: &str) -> Value {
    let mut pod = named(name);
    pod["spec"] = json!({"containers": [{"name": "main", "image": "app"}]});
    pod
}

fn create_pod(name: &str) -> Vec<Write> {
    vec![write("pods", name, Create(pod(name)))]
}

fn create_service(name: &str, address: &str) -> Vec<Write> {
    let mut service = named(name);
    service["spec"] = json!({"clusterIP": address, "ports": [{"port": 80}]});
    vec![write("services", name, Create(service))]
}

#[test]
fn a_create_expects_its_key_absent_and_its_namespace_active() {
    let cluster = Cluster::new(Origin::Client);
    let prepared = cluster.prepare(cluster.overlay(), create_pod("a")).unwrap();
    let expected: Vec<_> = prepared
        .expectations
        .into_iter()
        .map(|one| (one.key, one.is))
        .collect();
    let namespace = Key::namespace_object("default");
    assert_eq!(
        expected,
        [
            (key("pods", "a"), Expected::Absent),
            (namespace, Expected::NotTerminating),
            (Key::new("~policies", "", "default"), Expected::Absent)
        ]
    );
}

#[test]
fn a_restore_is_validated_but_not_mutated() {
    let mut cluster = Cluster::new(Origin::Client);
    cluster.commit(create_pod("a")).unwrap();
    let mut restored = cluster.get("pods", "a");
    assert_eq!(restored["spec"]["tolerations"].as_array().unwrap().len(), 2);
    restored["metadata"]["name"] = json!("b");
    restored["spec"]["tolerations"] = json!([]);
    cluster.env.origin = Origin::Restore;
    cluster
        .commit(vec![write("pods", "b", Create(restored.clone()))])
        .unwrap();
    assert_eq!(cluster.get("pods", "b")["spec"], restored["spec"]);
    restored["spec"]["containers"] = json!([]);
    assert_eq!(
        cluster.commit(vec![write("pods", "b", Create(restored))]),
        Err(Stage::Validation)
    );
}

#[test]
fn an_update_and_a_status_write_become_one_revision() {
    let mut cluster = Cluster::new(Origin::Controller);
    cluster.commit(create_pod("a")).unwrap();
    let mut pod = cluster.get("pods", "a");
    pod["spec"]["activeDeadlineSeconds"] = json!(5);
    pod["status"]["message"] = json!("late");
    let writes = vec![
        write("pods", "a", Update(pod.clone())),
        write("pods", "a", Status(pod)),
    ];
    assert_eq!(cluster.commit(writes).unwrap(), ["put pods/default/a"]);
    let pod = cluster.get("pods", "a");
    assert_eq!(pod["spec"]["activeDeadlineSeconds"], 5);
    assert_eq!(pod["status"]["message"], "late");
    assert_eq!(pod["metadata"]["generation"], 2);
}

#[test]
fn deletion_marks_or_removes() {
    let (mark_0, mark_30, remove) = (
        "mark pods/default/a 0",
        "mark pods/default/a 30",
        "remove pods/default/a",
    );
    for (origin, node, finalizers, changes) in [
        (Origin::Client, "", json!([]), vec![mark_0, remove]),
        (Origin::Controller, "", json!([]), vec![remove]),
        (Origin::Controller, "", json!(["a/b"]), vec![mark_0]),
        (Origin::Client, "n", json!([]), vec![mark_30]),
        (Origin::Controller, "n", json!([]), vec![mark_30]),
    ] {
        let mut cluster = Cluster::new(origin);
        let mut pod = pod("a");
        pod["spec"]["nodeName"] = json!(node);
        pod["metadata"]["finalizers"] = finalizers;
        cluster
            .commit(vec![write("pods", "a", Create(pod))])
            .unwrap();
        let delete = write("pods", "a", Delete(DeleteOptions::default()));
        assert_eq!(
            cluster.commit(vec![delete]).unwrap(),
            changes,
            "{origin:?} {node:?}"
        );
    }
}

#[test]
fn any_writer_releases_the_claims_of_what_it_removes() {
    let mut cluster = Cluster::new(Origin::Controller);
    let created = cluster.commit(create_service("a", "10.96.0.9")).unwrap();
    assert_eq!(
        created,
        [
            "put services/default/a",
            "put ~clusterips/10.96.0.9",
            "put networking.k8s.io/ipaddresses/10.96.0.9"
        ]
    );
    assert_eq!(
        cluster.commit(create_service("b", "10.96.0.9")),
        Err(Stage::Allocation)
    );
    let removed = cluster.commit(vec![write(
        "services",
        "a",
        Delete(DeleteOptions::default()),
    )]);
    assert_eq!(
        removed.unwrap(),
        [
            "remove services/default/a",
            "remove ~clusterips/10.96.0.9",
            "remove networking.k8s.io/ipaddresses/10.96.0.9"
        ]
    );
}

#[test]
fn only_the_scheduler_binds_without_touching_the_nodes_key() {
    for (origin, changes) in [
        (Origin::Controller, vec!["put pods/default/a"]),
        (Origin::Client, vec!["put pods/default/a", "put ~binds/n"]),
    ] {
        let mut cluster = Cluster::new(origin);
        cluster.commit(create_pod("a")).unwrap();
        let mut pod = cluster.get("pods", "a");
        pod["spec"]["nodeName"] = json!("n");
        assert_eq!(
            cluster.commit(vec![write("pods", "a", Bind(pod))]).unwrap(),
            changes
        );
        let mut pod = cluster.get("pods", "a");
        pod["metadata"]["labels"] = json!({"a": "b"});
        assert_eq!(
            cluster
                .commit(vec![write("pods", "a", Update(pod))])
                .unwrap(),
            ["put pods/default/a"]
        );
        let mut placed = self::pod("b");
        placed["spec"]["nodeName"] = json!("n");
        let created = cluster.commit(vec![write("pods", "b", Create(placed))]);
        assert_eq!(created.unwrap(), ["put pods/default/b", "put ~binds/n"]);
    }
}

#[test]
fn a_controller_may_keep_a_stored_fault_but_not_add_one() {
    for (origin, label, result) in [
        (Origin::Controller, "fine", Ok(1)),
        (Origin::Controller, "not fine", Err(Stage::Validation)),
        (Origin::Client, "fine", Err(Stage::Validation)),
    ] {
        let mut cluster = Cluster::new(origin);
        let mut map = named("a");
        map["data"] = json!({"bad key": ""});
        cluster.store(key("configmaps", "a"), &map);
        map["metadata"]["labels"] = json!({"label": label});
        let changes = cluster.commit(vec![write("configmaps", "a", Update(map))]);
        assert_eq!(
            changes.map(|changes| changes.len()),
            result,
            "{origin:?} {label}"
        );
    }
}

#[test]
fn an_event_expects_nothing_and_may_have_a_long_name() {
    let cluster = Cluster::new(Origin::Controller);
    let name = format!("{}.0123456789abcdef", "a".repeat(253));
    let mut event = named(&name);
    event["involvedObject"] = json!({"kind": "Pod", "namespace": "default", "name": "a"});
    let prepared = cluster
        .prepare(
            cluster.overlay(),
            vec![write("events", &name, Record(event))],
        )
        .unwrap();
    assert_eq!(
        (prepared.expectations.len(), prepared.changes.len()),
        (0, 1)
    );
}

#[test]
fn a_taken_generated_name_is_drawn_again() {
    let mut cluster = Cluster::new(Origin::Client);
    let generated = || {
        let map = json!({"metadata": {"generateName": "a-", "namespace": "default"}});
        vec![write("configmaps", "", Create(map))]
    };
    let first = cluster.commit(generated()).unwrap();
    cluster.env.random = Cluster::new(Origin::Client).env.random;
    assert_ne!(cluster.commit(generated()).unwrap(), first);
}

/// Allows two pods in a namespace.
struct PodQuota;

impl Plugin for PodQuota {
    fn handles(&self, request: &Attributes) -> bool {
        request.creates("pods")
    }

    fn validate(
        &self,
        request: &Attributes,
        _: &Value,
        cluster: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        match cluster.list("pods", &request.key.namespace).count() {
            0 | 1 => Ok(()),
            _ => Err(request.forbidden("exceeded quota")),
        }
    }
}

#[test]
fn plugins_and_allocation_see_the_earlier_writes_of_a_batch() {
    let mut cluster = Cluster::new(Origin::Controller);
    cluster.env.plugins = Arc::new(Chain::builtin(300).with(Arc::new(PodQuota)));
    cluster.commit(create_pod("a")).unwrap();
    let overlay = cluster
        .prepare(cluster.overlay(), create_pod("b"))
        .unwrap()
        .overlay;
    let overlay = cluster
        .prepare(overlay, create_service("a", "10.96.0.9"))
        .unwrap()
        .overlay;
    for (writes, stage) in [
        (create_pod("c"), Stage::Admission),
        (create_service("b", "10.96.0.9"), Stage::Allocation),
    ] {
        let refusal = cluster.prepare(overlay.clone(), writes).err();
        assert_eq!(refusal.map(|refusal| refusal.stage), Some(stage));
    }
}
