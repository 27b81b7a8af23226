//! Finds the NetworkPolicies of a workload by an index of their selectors, which is built once for a scene and a namespace.

use std::collections::BTreeMap;
use std::rc::Rc;

use eventstore::{Digest, Text};
use types::json::{entries, text};
use types::selector::LabelSelector;

use crate::object::Decoded;
use crate::resources::NETWORK_POLICIES;
use crate::scene::Scene;

const MAX_INDEXES: usize = 64;

/// By revision, a sandbox's digest, and namespace.
pub type Indexes = BTreeMap<(u64, Option<Digest>, Text), Rc<Index>>;

/// Each policy is under one label that it requires, or under none.
pub struct Index(BTreeMap<Option<Label>, Vec<(LabelSelector, Decoded)>>);

type Label = (String, String);

fn index(scene: Scene, namespace: &Text) -> Rc<Index> {
    let place = (scene.at, scene.view.map(|it| it.digest), namespace.clone());
    if let Some(known) = scene.reader.policies.borrow().get(&place) {
        return known.clone();
    }
    let mut index = Index(BTreeMap::new());
    for policy in scene.list(NETWORK_POLICIES, namespace) {
        let selector = &policy["spec"]["podSelector"];
        let label = entries(&selector["matchLabels"]).last();
        let label = label.map(|(name, value)| (name.clone(), text(value).to_owned()));
        let everything = serde_json::json!({});
        let selector = if selector.is_null() {
            &everything
        } else {
            selector
        };
        if let Ok(selector) = LabelSelector::from_object(Some(selector)) {
            index.0.entry(label).or_default().push((selector, policy));
        }
    }
    let mut indexes = scene.reader.policies.borrow_mut();
    if indexes.len() >= MAX_INDEXES {
        indexes.clear();
    }
    indexes.entry(place).or_insert(Rc::new(index)).clone()
}

pub fn exist_in(scene: Scene, namespace: &Text) -> bool {
    !index(scene, namespace).0.is_empty()
}

pub fn of(scene: Scene, workload: &Decoded) -> Vec<Decoded> {
    let index = index(scene, &workload.key().namespace);
    let labels = &workload.template()["metadata"]["labels"];
    let own = entries(labels).map(|(name, value)| Some((name.clone(), text(value).to_owned())));
    let candidates = own
        .chain([None])
        .filter_map(|label| index.0.get(&label))
        .flatten();
    let selecting = candidates.filter(|(selector, _)| selector.matches(labels));
    selecting.map(|(_, policy)| policy.clone()).collect()
}
