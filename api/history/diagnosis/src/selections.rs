//! Finds the workloads that have a label. A few questions search the workloads' text, and more share an index of their labels.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use eventstore::{Digest, Text};
use types::json::{entries, text};

use crate::object::Decoded;
use crate::resources::WORKLOADS;
use crate::scene::Scene;

/// An index parses every workload of its namespace, which costs about as much as this many searches.
const SEARCHES_BEFORE_INDEX: usize = 4;
/// The cache starts again at this size.
const MAX_PLACES: usize = 1_000;

/// A revision, a sandbox's digest, and a namespace.
type Place = (u64, Option<Digest>, Text);
/// The outermost workloads, by the name and the value of each label of their pods.
type Index = BTreeMap<(String, String), Vec<Decoded>>;

#[derive(Default)]
pub(crate) struct Selections(RefCell<BTreeMap<Place, Known>>);

#[derive(Default)]
struct Known {
    searches: usize,
    index: Option<Rc<Index>>,
}

/// As [`Scene::workloads`], for those with this label.
pub(crate) fn with_label(
    scene: Scene,
    namespace: &Text,
    (name, value): (&str, &str),
    test: &dyn Fn(&Decoded) -> bool,
) -> Vec<Decoded> {
    let json = format!("\"{name}\":\"{value}\"");
    let Some(index) = index(scene, namespace) else {
        return scene.workloads(namespace, &json, test);
    };

    let labelled = index.get(&(name.to_owned(), value.to_owned()));
    let found = Vec::from_iter(
        labelled
            .into_iter()
            .flatten()
            .filter(|it| test(it))
            .cloned(),
    );
    if found.is_empty() {
        return scene.owners_of_pods(namespace, &json, test);
    }
    found
}

/// None for the first few questions about a namespace.
fn index(scene: Scene, namespace: &Text) -> Option<Rc<Index>> {
    let mut places = scene.reader.selections.0.borrow_mut();
    if places.len() >= MAX_PLACES {
        places.clear();
    }

    let place = (scene.at, scene.view.map(|it| it.digest), namespace.clone());
    let known = places.entry(place).or_default();
    known.searches += 1;
    if known.searches <= SEARCHES_BEFORE_INDEX {
        return None;
    }
    let index = known
        .index
        .get_or_insert_with(|| Rc::new(build(scene, namespace)));
    Some(index.clone())
}

fn build(scene: Scene, namespace: &str) -> Index {
    let listed = WORKLOADS
        .into_iter()
        .flat_map(|it| scene.list(it, namespace));

    let mut index = Index::new();
    for workload in listed.filter(|it| !scene.is_part(it)) {
        for (name, value) in entries(&workload.template()["metadata"]["labels"]) {
            let label = (name.clone(), text(value).to_owned());
            index.entry(label).or_default().push(workload.clone());
        }
    }
    index
}
