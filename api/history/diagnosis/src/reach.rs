//! What a change can reach: its objects, and all that depends on them before or after it, directly or not.
//!
//! One pass reads the edges of each object that could be a dependant, and then follows them backwards. The pass has no bound but time, so
//! the size of an unrelated object limits no answer.

use std::collections::{BTreeMap, BTreeSet};

use eventstore::{Key, Text};
use protocol::HealthState;

use crate::graph::{self, facts};
use crate::object::Decoded;
use crate::reader::Reader;
use crate::resources::{CONFIG_MAPS, SERVICES, WEBHOOKS, cluster_dns, has_pod_spec};
use crate::scene::Scene;
use crate::status;

struct Pass<'a> {
    before: Scene<'a>,
    after: Scene<'a>,
    changed: &'a BTreeSet<Key>,
    /// The namespaces of the changed objects. None if one is cluster-scoped.
    places: Option<BTreeSet<Text>>,
    visited: BTreeSet<Key>,
    dependants: BTreeMap<Key, Vec<Key>>,
}

/// Those of the `subjects` that the change can reach, in the same order.
pub fn within(
    before: Scene,
    after: Scene,
    changed: &BTreeSet<Key>,
    subjects: Vec<Decoded>,
) -> Vec<Decoded> {
    // What the caller may not read of unrelated objects is no gap in the answer.
    let quiet = Reader::new(after.reader.records);
    let places = changed
        .iter()
        .map(|it| Some(it.namespace.clone()).filter(|it| !it.is_empty()));
    let mut pass = Pass {
        before: before.read_by(&quiet),
        after: after.read_by(&quiet),
        changed,
        places: places.collect(),
        visited: BTreeSet::new(),
        dependants: BTreeMap::new(),
    };

    let reached = pass.run(&subjects);
    after.reader.take_failure_of(&quiet);
    // It notes that the pass may have ended early.
    after.reader.has_time();

    let subjects = subjects.into_iter();
    subjects.filter(|it| reached.contains(it.key())).collect()
}

impl Pass<'_> {
    fn run(&mut self, subjects: &[Decoded]) -> BTreeSet<Key> {
        let mut unvisited = BTreeMap::<&Text, Vec<&Decoded>>::new();
        for subject in subjects {
            let namespace = &subject.key().namespace;
            // An operator, a driver or a preemption affects objects in any namespace, and then their status shows it.
            if namespace.is_empty() || has_trouble(subject) {
                self.visit(subject.key());
            }
            unvisited.entry(namespace).or_default().push(subject);
        }

        loop {
            let reached = self.reached();
            let near = Near::of(&reached, self.places.is_none());
            let next = unvisited.extract_if(.., |name, own| near.includes(self.after, name, own));
            let next = Vec::from_iter(next.flat_map(|(_, own)| own));
            if next.is_empty() {
                return reached;
            }

            for subject in next {
                self.visit(subject.key());
            }
        }
    }

    /// Reads the edges of an object, and of all that they lead to.
    fn visit(&mut self, start: &Key) {
        let mut open = vec![start.clone()];
        while let Some(key) = open.pop() {
            if !self.visited.insert(key.clone()) || !self.after.reader.has_time() {
                continue;
            }
            for target in self.targets(&key) {
                self.dependants
                    .entry(target.clone())
                    .or_default()
                    .push(key.clone());
                open.push(target);
            }
        }
    }

    fn targets(&self, key: &Key) -> BTreeSet<Key> {
        let Self { before, after, .. } = *self;
        let mut targets = BTreeSet::new();
        if let Some(object) = after.get(key) {
            targets.append(&mut graph::targets(after, &object));
            if has_pod_spec(&key.resource) && has_trouble(&object) {
                targets.extend(facts::preemptor(after, before, &object).map(|it| it.to));
            }
        }

        // The change may have removed an edge, as when a selector no longer matches.
        let is_in_place = |places: &BTreeSet<Text>| places.contains(&key.namespace);
        if (key.namespace.is_empty() || self.places.as_ref().is_none_or(is_in_place))
            && let Some(object) = before.get(key)
        {
            targets.append(&mut graph::targets(before, &object));
        }
        targets
    }

    fn reached(&self) -> BTreeSet<Key> {
        let mut reached = self.changed.clone();
        let mut open = Vec::from_iter(self.changed);
        while let Some(key) = open.pop() {
            let dependants = self.dependants.get(key).into_iter().flatten();
            open.extend(dependants.filter(|it| reached.insert((*it).clone())));
        }
        reached
    }
}

/// Where a healthy object can depend on one that is reached.
struct Near {
    is_everywhere: bool,
    namespaces: BTreeSet<Text>,
    /// `.NAMESPACE` for each namespace with a Service that is reached. An address in another namespace has that.
    suffixes: BTreeSet<String>,
}

impl Near {
    fn of(reached: &BTreeSet<Key>, is_cluster_scoped: bool) -> Self {
        let serves_all = |key: &Key| WEBHOOKS.contains(&&*key.resource) || *key == cluster_dns();
        let services = reached.iter().filter(|it| it.resource == SERVICES);
        Self {
            is_everywhere: is_cluster_scoped || reached.iter().any(serves_all),
            namespaces: reached.iter().map(|it| it.namespace.clone()).collect(),
            suffixes: services.map(|it| format!(".{}", it.namespace)).collect(),
        }
    }

    fn includes(&self, scene: Scene, namespace: &Text, subjects: &[&Decoded]) -> bool {
        if self.is_everywhere || self.namespaces.contains(namespace) {
            return true;
        }

        // A custom resource, such as a route, may give the namespace in a field of its own.
        let names_one = |it: &Decoded| {
            graph::is_custom(scene, it.resource())
                && self
                    .namespaces
                    .iter()
                    .any(|name| it.mentions(&format!("\"{name}\"")))
        };
        let has_address = |it: &Decoded| self.suffixes.iter().any(|suffix| it.mentions(suffix));
        subjects.iter().any(|it| has_address(it) || names_one(it))
            || !self.suffixes.is_empty()
                && scene
                    .list(CONFIG_MAPS, namespace)
                    .any(|it| has_address(&it))
    }
}

/// By its own status alone.
fn has_trouble(object: &Decoded) -> bool {
    let resource = object.resource();
    status::symptom(resource, object).is_some()
        || matches!(
            status::state(resource, object),
            HealthState::InProgress | HealthState::Failed
        )
}
