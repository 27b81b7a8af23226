//! A cluster without servers: the real apply, the real fold, the real rounds, and a clock that the test turns.
//!
//! What users, agents and the API do is done by `act`; what reconcilers say is proposed as the leader would. After each event the folded
//! world is compared with the one made afresh from the view now and then, and after `settle` a new leader must find nothing to do.

mod admission;
mod client;

use admission::{Admission, NotAdmitted};
use eventstore::{
    Actor, Body, Cause, Change, Command, Deletion, Digest, Entry, Event, Expectation, Intent, Key,
    Mutation, Outcome, Position, Proposal, ProposalId, Round, Salt, State, Time,
};
use kinds::catalog::Catalog;
use reconcilers::{
    Comparison, Config, Decided, Draft, LOGIC, Limits, Reconcilers, Refusal, RoundOutcome,
    RoundState, ServedKind, WorkQueue, World, all, replay, report_refusal, run_round,
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub struct Bed {
    pub state: State,
    pub world: World,
    pub queue: WorkQueue,
    pub config: Config,
    pub reconcilers: Reconcilers,
    pub now: Time,
    pub waiting: BTreeMap<(String, Key), String>,
    /// What reconcilers did since it was last taken: `actor key: intent`.
    pub told: Vec<String>,
    /// The reconcilers whose actions a script prints; all if it is empty.
    pub printed: BTreeSet<String>,
    /// The reconcilers whose decisions were checked by `assert_level`, and that proposed something.
    pub levelled: BTreeSet<&'static str>,
    /// A chain over the digests of all rounds so far.
    pub decisions: Digest,
    /// Whether each decision is tried twice: see `assert_level`.
    pub check_level: bool,
    /// Called after each event: for what must hold at every moment.
    pub always: Option<fn(&State)>,
    pub admission: Admission,
    /// False: a refusal fails the test.
    pub expects_refusals: bool,
    /// The keys whose last decision was refused.
    refused: BTreeSet<(&'static str, Key)>,
    index: u64,
    proposals: u128,
}

const TERM: u64 = 1;
/// Rounds that `settle` runs at most: a cluster that has not come to rest by then never will.
const MAX_ROUNDS: usize = 300;

impl Bed {
    pub fn new() -> Self {
        Self::at_level(eventstore::MAX_SUPPORTED_VERSION)
    }

    pub fn at_level(level: u32) -> Self {
        let catalog = Catalog::builtin();
        let kinds = catalog.served().iter().map(|kind| ServedKind {
            api_version: kind.api_version(),
            kind: kind.kind.clone(),
            namespaced: kind.namespaced,
            resource: kind.resource(),
        });
        let config = Config {
            root_ca_pem: "PEM".to_owned(),
            kinds: kinds.collect(),
            server_port: Some(6443),
            ..Config::default()
        };
        let (state, reconcilers) = (State::default(), all(&config));
        let mut bed = Self {
            world: World::from_view(state.view(), reconcilers.indexes()),
            state,
            queue: WorkQueue::default(),
            reconcilers,
            config,
            now: Time::parse("2026-11-21T08:00:00Z").unwrap(),
            waiting: BTreeMap::new(),
            told: Vec::new(),
            printed: BTreeSet::new(),
            levelled: BTreeSet::new(),
            decisions: Digest::default(),
            check_level: true,
            always: None,
            admission: Admission::new(),
            expects_refusals: false,
            refused: BTreeSet::new(),
            index: 0,
            proposals: 0,
        };
        let cluster = uuid::Uuid::from_u128(7);
        bed.propose(
            Command::Bootstrap { cluster, level },
            Intent::Bootstrap,
            Vec::new(),
        )
        .unwrap();
        bed.namespace("default");
        bed
    }

    /// A leader with another configuration takes over.
    pub fn configure(&mut self, change: impl FnOnce(&mut Config)) {
        change(&mut self.config);
        self.take_over(all(&self.config));
    }

    /// A leader with these reconcilers takes over.
    pub fn take_over(&mut self, reconcilers: Reconcilers) {
        self.world = World::from_view(self.state.view(), reconcilers.indexes());
        self.reconcilers = reconcilers;
        self.queue = WorkQueue::default();
        self.queue.resync(&self.reconcilers);
    }

    pub fn namespace(&mut self, name: &str) {
        let key = Key::namespace_object(name);
        let labels = json!({ "kubernetes.io/metadata.name": name });
        let metadata = json!({ "name": name, "labels": labels });
        let object = json!({
            "kind": "Namespace", "apiVersion": "v1", "metadata": metadata,
            "spec": { "finalizers": ["kubernetes"] }, "status": { "phase": "Active" },
        });
        self.put(&key, &object);
    }

    pub fn get(&self, key: &Key) -> Option<Value> {
        self.state.view().get(key).map(|object| object.to_value())
    }

    pub fn list(&self, resource: &str) -> Vec<Value> {
        self.state
            .view()
            .list(resource, None)
            .map(|object| object.to_value())
            .collect()
    }

    /// Writes an object as the API would: a changed spec is a new generation.
    pub fn put(&mut self, key: &Key, object: &Value) {
        let mut object = object.clone();
        match self.get(key) {
            None if !matches!(
                &*key.resource,
                "namespaces" | "nodes" | "services" | "configmaps"
            ) =>
            {
                object["metadata"]["generation"] = json!(1)
            }
            Some(before)
                if before["spec"] != object["spec"]
                    && before["metadata"]["generation"].is_i64() =>
            {
                object["metadata"]["generation"] =
                    json!(before["metadata"]["generation"].as_i64().unwrap() + 1);
            }
            _ => {}
        }
        let what = Mutation::Put {
            body: Body::cut(&object).unwrap(),
            delete_grace_s: None,
        };
        self.objects(vec![Change {
            key: key.clone(),
            what,
        }]);
    }

    pub fn patch(&mut self, key: &Key, patch: &Value) {
        let mut object = self.get(key).unwrap_or_else(|| panic!("no {key}"));
        merge(&mut object, patch);
        self.put(key, &object);
        self.remove_if_done(key);
    }

    /// What the API's DELETE does.
    pub fn delete(&mut self, key: &Key, finalizer: Option<&str>) {
        let mut object = self.get(key).unwrap_or_else(|| panic!("no {key}"));
        if let Some(finalizer) = finalizer {
            let mut finalizers = object["metadata"]["finalizers"]
                .as_array()
                .cloned()
                .unwrap_or_default();
            finalizers.push(json!(finalizer));
            object["metadata"]["finalizers"] = json!(finalizers);
        }
        let bound = &*key.resource == "pods" && object["spec"]["nodeName"].is_string();
        let grace_s = if bound {
            object["spec"]["terminationGracePeriodSeconds"]
                .as_i64()
                .unwrap_or(30)
        } else {
            0
        };
        let held = object["metadata"]["finalizers"].is_array()
            || &*key.resource == "namespaces"
            || grace_s > 0;
        let grace_s = if &*key.resource == "namespaces" {
            object["status"]["phase"] = json!("Terminating");
            Deletion::WITHOUT_GRACE
        } else {
            grace_s
        };
        let put = Mutation::Put {
            body: Body::cut(&object).unwrap(),
            delete_grace_s: Some(grace_s),
        };
        self.objects(vec![Change {
            key: key.clone(),
            what: if held { put } else { Mutation::Remove },
        }]);
    }

    /// What the API does when the last finalizer of what is being deleted goes.
    fn remove_if_done(&mut self, key: &Key) {
        let Some(object) = self.state.view().get(key).cloned() else {
            return;
        };
        let finalizers = object.to_value()["metadata"]["finalizers"].is_array();
        let pod_with_grace = object
            .stamps
            .deletion
            .is_some_and(|deletion| deletion.grace_s > 0);
        if object.is_terminating()
            && !finalizers
            && !pod_with_grace
            && &*key.resource != "namespaces"
        {
            self.objects(vec![Change {
                key: key.clone(),
                what: Mutation::Remove,
            }]);
        }
    }

    pub fn objects(&mut self, changes: Vec<Change>) {
        self.propose(Command::Objects(changes), Intent::Update, Vec::new())
            .unwrap();
    }

    pub fn raise_level(&mut self, level: u32) {
        self.propose(Command::RaiseVersion { level }, Intent::Update, Vec::new())
            .unwrap();
    }

    /// The continuous clock.
    fn clock(&self) -> Time {
        self.now.plus_ms(-self.world.calendar.offset_ms())
    }

    pub fn step_clock(&mut self, by_ms: i64) {
        let offset_ms = self.world.calendar.offset_ms() + by_ms;
        self.propose(
            Command::StepClock { offset_ms },
            Intent::StepClock,
            Vec::new(),
        )
        .unwrap();
        self.now = self.now.plus_ms(by_ms);
    }

    pub fn open_session(&mut self, node: &str) {
        self.propose(
            Command::OpenSession {
                node: node.into(),
                server: "server-1".into(),
            },
            Intent::Session,
            Vec::new(),
        )
        .unwrap();
    }

    pub fn lose_session(&mut self, node: &str) {
        let epoch = self.state.view().session(node).unwrap().epoch;
        self.propose(
            Command::LoseSession {
                node: node.into(),
                epoch,
            },
            Intent::Session,
            Vec::new(),
        )
        .unwrap();
    }

    fn propose(
        &mut self,
        command: Command,
        intent: Intent,
        expectations: Vec<Expectation>,
    ) -> Result<(), String> {
        self.apply(
            Actor::Server {
                name: "test".into(),
            },
            Cause::default(),
            intent,
            expectations,
            command,
        )
    }

    fn apply(
        &mut self,
        actor: Actor,
        cause: Cause,
        intent: Intent,
        expectations: Vec<Expectation>,
        command: Command,
    ) -> Result<(), String> {
        self.proposals += 1;
        self.index += 1;
        let id = ProposalId {
            uuid: uuid::Uuid::from_u128(self.proposals),
            attempt: 0,
        };
        let proposal = Proposal {
            id,
            actor,
            cause,
            intent,
            first_sent: self.index,
            salt: Salt::default(),
            expectations,
            command,
        };
        let entry = Entry {
            clock: self.clock(),
            proposals: vec![proposal],
        };
        let applied = self.state.apply(
            Position {
                term: TERM,
                index: self.index,
            },
            &entry,
        );
        let events: Vec<Arc<Event>> = applied.events.into_iter().map(|(event, _)| event).collect();
        for event in events {
            self.queue.fold(&self.reconcilers, &mut self.world, &event);
        }
        if let Some(always) = self.always {
            always(&self.state);
        }
        match &applied.outcomes[0].1 {
            Outcome::Accepted { .. } => Ok(()),
            Outcome::Rejected(rejection) => Err(rejection.to_string()),
        }
    }

    /// One round, as the leader runs it. How many drafts there were.
    pub fn round(&mut self) -> usize {
        let world = self.world.clone();
        let outcome = run_round(
            &self.reconcilers,
            &world,
            &mut self.queue,
            self.now,
            Limits::default(),
        );
        self.decisions = self.decisions.chain(&outcome.digest.all.0);
        if self.check_level {
            self.assert_replays(&outcome);
        }
        for (name, key) in outcome
            .decided
            .iter()
            .filter(|_| self.check_level)
            .cloned()
            .collect::<Vec<_>>()
        {
            self.assert_level(name, &key);
        }
        self.take(outcome)
    }

    /// Replay over a world that is built afresh, and not folded, makes the same decisions.
    fn assert_replays(&self, outcome: &RoundOutcome) {
        let world = World::from_view(self.state.view(), self.reconcilers.indexes());
        let replayed = replay(&self.reconcilers, &world, &self.record(outcome));
        assert_eq!(
            replayed.compare_with_digest(&outcome.digest),
            Comparison::Equal
        );
    }

    /// What the leader would record of a round over the current world.
    pub fn record(&self, outcome: &RoundOutcome) -> Round {
        let decided = outcome.decided.iter().cloned();
        Round {
            world: self.world.revision,
            clock: self.now,
            decided: decided.map(|(name, key)| (name.into(), key)).collect(),
            logic: LOGIC,
        }
    }

    /// Level, not edge: with a key's decision folded, and nothing else, deciding it again decides nothing. All that it proposes is
    /// accepted by the state it was decided on. Where a decision goes by stages that each change what the next reads, it comes to an end.
    fn assert_level(&mut self, name: &'static str, key: &Key) {
        let reconciler = self
            .reconcilers
            .iter()
            .find(|reconciler| reconciler.name() == name)
            .unwrap();
        let (mut state, mut world, mut index) =
            (self.state.clone(), self.world.clone(), self.index);
        let mut said = Vec::new();
        for stage in 0.. {
            let decision = reconciler.decide(&world, key, &mut RoundState::default(), self.now);
            if decision.drafts.is_empty() {
                break;
            }
            said.push(
                decision
                    .drafts
                    .iter()
                    .map(|draft| describe(&draft.intent))
                    .collect::<Vec<_>>()
                    .join(", "),
            );
            self.levelled.insert(name);
            // Adoptions, a namespace's contents, an owner's orphans: first these, then what follows from them.
            let first = said[0].starts_with("adopt")
                || said[0].starts_with("release")
                // A pod without a grace period is gone at once, and the next decision creates its successor.
                || (matches!(name, "statefulset-controller" | "daemonset-controller")
                    && ["delete pod", "delete the pod"].iter().any(|it| said[0].contains(it)))
                // A Job counts an index's failed pod once the replacement exists.
                || said[0].contains("retry index")
                // A victim without a grace period is gone at once, and a pod that its group left out is then scheduled alone.
                || said[0].starts_with("evict: preempted")
                || said[0].contains("(pod group")
                // A pod that only waited for its devices leaves its room at once.
                || said[0].contains("in the place of pods that wait")
                || matches!(
                    name,
                    "namespace-controller" | "crd-controller" | "generic-garbage-collector"
                );
            assert!(
                stage == 0 || first && stage < 4,
                "{name} {key} decides again on its own result: {said:#?}"
            );
            for draft in decision.drafts {
                index += 1;
                let id = ProposalId {
                    uuid: uuid::Uuid::from_u128(u128::MAX - u128::from(index)),
                    attempt: 0,
                };
                let actor = Actor::Reconciler {
                    name: name.into(),
                    term: TERM,
                };
                let intent = draft.intent.clone();
                let admitted = match self.admission.admit(state.view(), &actor, self.now, draft) {
                    Ok(admitted) => admitted,
                    // `take` handles it.
                    Err(NotAdmitted::Refused(_)) => return,
                    Err(NotAdmitted::Conflict(why)) => panic!("{name} {key}: {why}"),
                };
                let (expectations, command) =
                    (admitted.expectations, Command::Objects(admitted.changes));
                let cause = Cause::new(0, 0);
                let proposal = Proposal {
                    id,
                    actor,
                    cause,
                    intent,
                    first_sent: index,
                    salt: Salt::default(),
                    expectations,
                    command,
                };
                let applied = state.apply(
                    Position { term: TERM, index },
                    &Entry {
                        clock: self.clock(),
                        proposals: vec![proposal],
                    },
                );
                assert!(
                    matches!(applied.outcomes[0].1, Outcome::Accepted { .. }),
                    "{name} {key}: {:?}",
                    applied.outcomes[0].1
                );
                applied
                    .events
                    .iter()
                    .for_each(|(event, _)| drop(world.fold(event)));
            }
        }
    }

    fn take(&mut self, outcome: RoundOutcome) -> usize {
        for (name, key) in &outcome.decided {
            self.waiting.remove(&((*name).to_owned(), key.clone()));
            self.refused.remove(&(*name, key.clone()));
        }
        for (name, key, waiting) in &outcome.waiting {
            assert!(
                !matches!(waiting, reconcilers::Waiting::Broken { .. }),
                "{name} {key}: {waiting}"
            );
            self.waiting
                .insert(((*name).to_owned(), key.clone()), waiting.to_string());
        }
        // The decision about one pod of a group binds the others too.
        self.waiting.retain(|(name, key), _| {
            let is_bound = (self.world.pod(key)).is_some_and(|(_, pod)| pod.node.is_some());
            self.world.get(key).is_some() && !(is_bound && name == reconcilers::scheduler::NAME)
        });
        let drafts = outcome.drafts.len();
        let world = self.world.clone();
        for decided in outcome.drafts {
            let (name, key) = (decided.reconciler, decided.key.clone());
            if decided.stops_at_refusal && self.refused.contains(&(name, key.clone())) {
                continue;
            }
            let said = format!("{name} {key}: {}", describe(&decided.draft.intent));
            match self.accept(name, decided.woken_by, decided.draft.clone()) {
                Ok(()) => self.told.push(said),
                Err(NotAdmitted::Conflict(_)) => {
                    self.queue
                        .requeue(&self.reconcilers, name, &key, decided.woken_by, self.now)
                }
                Err(NotAdmitted::Refused(refusal)) => {
                    let said = format!("{said}: refused: {}", refusal.message);
                    assert!(self.expects_refusals, "{said}");
                    self.told.push(said);
                    if self.refused.insert((name, key)) {
                        self.report(&world, &decided, &refusal);
                    }
                }
            }
        }
        drafts
    }

    /// Proposes the reconciler's report of a decision's first refusal, and backs off.
    fn report(&mut self, world: &World, decided: &Decided, refusal: &Refusal) {
        let (name, key) = (decided.reconciler, &decided.key);
        for draft in report_refusal(&self.reconcilers, name, world, key, refusal, self.now) {
            let said = format!("{name} {key}: {}", describe(&draft.intent));
            if self.accept(name, decided.woken_by, draft).is_ok() {
                self.told.push(said);
            }
        }
        self.queue
            .back_off(&self.reconcilers, name, key, decided.woken_by, self.now);
    }

    /// Admits and applies a draft.
    pub fn accept(
        &mut self,
        reconciler: &'static str,
        woken_by: u64,
        draft: Draft,
    ) -> Result<(), NotAdmitted> {
        let actor = Actor::Reconciler {
            name: reconciler.into(),
            term: TERM,
        };
        let intent = draft.intent.clone();
        let admitted = self
            .admission
            .admit(self.state.view(), &actor, self.now, draft)?;
        let cause = Cause::new(woken_by, 0);
        self.apply(
            actor,
            cause,
            intent,
            admitted.expectations,
            Command::Objects(admitted.changes),
        )
        .map_err(NotAdmitted::Conflict)
    }

    /// Rounds until there is nothing left to do at this moment; then a new leader, and a new world, must find the same.
    pub fn settle(&mut self) {
        for _ in 0..MAX_ROUNDS {
            if self.round() == 0 && self.queue.is_empty() {
                if let Some(end_of_pause) = self.queue.held_until() {
                    self.now = self.now.max(end_of_pause);
                    continue;
                }
                self.assert_at_rest();
                return;
            }
        }
        panic!(
            "does not come to rest: {:?}",
            &self.told[self.told.len().saturating_sub(20)..]
        );
    }

    fn assert_at_rest(&self) {
        let fresh = World::from_view(self.state.view(), self.reconcilers.indexes());
        assert!(
            self.world == fresh,
            "the folded world is not the one of the view"
        );
        let mut queue = WorkQueue::default();
        queue.enqueue_all(&self.reconcilers, &fresh);
        let outcome = run_round(
            &self.reconcilers,
            &fresh,
            &mut queue,
            self.now,
            Limits::default(),
        );
        let drafts: Vec<String> = outcome
            .drafts
            .iter()
            .filter(|decided| {
                !self
                    .refused
                    .contains(&(decided.reconciler, decided.key.clone()))
            })
            .map(|decided| {
                format!(
                    "{} {}: {:?}",
                    decided.reconciler, decided.key, decided.draft
                )
            })
            .collect();
        assert!(
            drafts.is_empty(),
            "a new leader finds something to do that nothing woke: {drafts:#?}"
        );
    }

    pub fn advance(&mut self, ms: i64) {
        self.now = self.now.plus_ms(ms);
    }

    /// The agent of a bound pod reports it running and ready.
    pub fn make_ready(&mut self, key: &Key) {
        let mut object = self.get(key).unwrap();
        let number = key.name.bytes().fold(0_u32, |sum, byte| {
            sum.wrapping_mul(31).wrapping_add(u32::from(byte))
        });
        let ip = format!(
            "10.{}.{}.{}",
            number >> 16 & 255,
            number >> 8 & 255,
            number & 255
        );
        let conditions = object["status"]["conditions"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        let mut conditions: Vec<Value> = conditions
            .into_iter()
            .filter(|condition| condition["type"] != "Ready")
            .collect();
        conditions.push(json!({ "type": "Ready", "status": "True", "lastTransitionTime": self.now.to_string() }));
        object["status"]["phase"] = json!("Running");
        object["status"]["podIP"] = json!(ip);
        object["status"]["podIPs"] = json!([{ "ip": ip }]);
        object["status"]["conditions"] = json!(conditions);
        self.put(key, &object);
    }

    pub fn make_unready(&mut self, key: &Key) {
        let mut object = self.get(key).unwrap();
        for condition in object["status"]["conditions"].as_array_mut().unwrap() {
            if condition["type"] == "Ready" {
                condition["status"] = json!("False");
                condition["lastTransitionTime"] = json!(self.now.to_string());
            }
        }
        self.put(key, &object);
    }

    /// The agents report what is being deleted gone.
    pub fn confirm_gone(&mut self) {
        for key in self.pod_keys() {
            if self
                .state
                .view()
                .get(&key)
                .is_some_and(|object| object.is_terminating())
            {
                self.objects(vec![Change {
                    key,
                    what: Mutation::Remove,
                }]);
            }
        }
    }

    pub fn pod_keys(&self) -> Vec<Key> {
        self.state
            .view()
            .list("pods", None)
            .map(|object| object.key.clone())
            .collect()
    }
}

pub fn describe(intent: &Intent) -> String {
    match intent {
        Intent::Reconcile { what } => what.to_string(),
        Intent::Bind { node, reason } => format!("bind to {node} ({reason})"),
        Intent::Evict { reason } => format!("evict: {reason}"),
        Intent::Taint { reason } => format!("taint: {reason}"),
        Intent::Collect { owner } => format!("collect, for {owner}"),
        Intent::Remove { reason } => format!("remove: {reason}"),
        Intent::Status => "status".to_owned(),
        Intent::Create => "create".to_owned(),
        Intent::Update => "update".to_owned(),
        other => format!("{other:?}"),
    }
}

/// RFC 7386.
pub fn merge(object: &mut Value, patch: &Value) {
    let Some(patch) = patch.as_object() else {
        *object = patch.clone();
        return;
    };
    if !object.is_object() {
        *object = json!({});
    }
    for (field, value) in patch {
        if value.is_null() {
            object.as_object_mut().unwrap().shift_remove(field);
        } else {
            merge(&mut object[field], value);
        }
    }
}

pub fn pod(name: &str, labels: &Value, cpu: &str) -> Value {
    json!({
        "kind": "Pod", "apiVersion": "v1", "metadata": { "name": name, "namespace": "default", "labels": labels },
        "spec": pod_spec("img:1", cpu), "status": { "phase": "Pending" },
    })
}

pub fn pod_spec(image: &str, cpu: &str) -> Value {
    json!({
        "containers": [{ "name": "main", "image": image, "resources": { "requests": { "cpu": cpu } },
            "ports": [{ "name": "http", "containerPort": 8080, "protocol": "TCP" }] }],
        "restartPolicy": "Always", "terminationGracePeriodSeconds": 30, "schedulerName": "default-scheduler",
    })
}

pub fn node(name: &str, cpu: &str) -> Value {
    json!({
        "kind": "Node", "apiVersion": "v1", "metadata": { "name": name, "labels": { "kubernetes.io/hostname": name } }, "spec": {},
        "status": {
            "allocatable": { "cpu": cpu, "memory": "8Gi", "pods": "110" },
            "conditions": [{ "type": "Ready", "status": "True", "reason": "KubeletReady", "lastTransitionTime": "2026-11-21T08:00:00Z" }],
        },
    })
}

pub fn deployment(name: &str, replicas: i64, image: &str) -> Value {
    json!({
        "kind": "Deployment", "apiVersion": "apps/v1", "metadata": { "name": name, "namespace": "default" },
        "spec": {
            "replicas": replicas, "selector": { "matchLabels": { "app": name } },
            "template": { "metadata": { "labels": { "app": name } }, "spec": pod_spec(image, "100m") },
            "strategy": { "type": "RollingUpdate", "rollingUpdate": { "maxUnavailable": "25%", "maxSurge": "25%" } },
            "revisionHistoryLimit": 10, "progressDeadlineSeconds": 600,
        },
    })
}
