//! A set of objects, and the test of whether another belongs with them: one of them owns it, or names it in its spec, status or claim
//! template, or its labels or annotations name one of them.

use std::collections::{BTreeMap, BTreeSet};

use eventstore::{Key, Object};
use serde_json::Value;
use types::json::{entries, items, text};
use uuid::Uuid;

use crate::dependents::owner_uids;
use crate::volumes::CLAIMS;
use past::desired::LAST_APPLIED;
use past::set_claims;

#[derive(Default)]
pub struct Related {
    uids: BTreeSet<Uuid>,
    by_name: BTreeMap<String, Vec<Key>>,
    /// For each word, the members that have it. A claim template counts as its prefix and `-*`.
    mentions: BTreeMap<String, BTreeSet<Key>>,
}

impl Related {
    pub fn insert(&mut self, object: &Object) {
        if !self.uids.insert(object.uid()) {
            return;
        }
        let (key, value) = (&object.key, object.to_value());
        self.by_name
            .entry(key.name.to_string())
            .or_default()
            .push(key.clone());
        let mut words = BTreeSet::from_iter(
            set_claims::prefixes(&key.name, &value["spec"]).map(|it| it + "-*"),
        );
        add_words(&value["spec"], &mut words);
        add_words(&value["status"], &mut words);
        for word in words {
            self.mentions.entry(word).or_default().insert(key.clone());
        }
    }

    pub fn mentions(&self, word: &str) -> bool {
        self.mentions.contains_key(word)
    }

    /// A name counts across namespaces only together with the other's namespace.
    pub fn includes(&self, object: &Object) -> bool {
        let key = &object.key;
        let reaches = |member: &Key| {
            key.namespace.is_empty()
                || member.namespace == key.namespace
                || self
                    .mentions
                    .get(&*key.namespace)
                    .is_some_and(|it| it.contains(member))
        };
        let template = set_claims::split(&key.name)
            .filter(|_| key.resource == CLAIMS)
            .map(|(prefix, _)| format!("{prefix}-*"));
        let mut naming = template
            .into_iter()
            .chain([key.name.to_string()])
            .filter_map(|word| self.mentions.get(&word))
            .flatten();
        if naming.any(reaches)
            || owner_uids(object)
                .iter()
                .chain([&object.uid()])
                .any(|uid| self.uids.contains(uid))
        {
            return true;
        }
        let (metadata, mut words) = (&object.to_value()["metadata"], BTreeSet::new());
        for (name, value) in entries(&metadata["labels"]).chain(entries(&metadata["annotations"])) {
            if name != LAST_APPLIED {
                add_words(value, &mut words);
            }
        }
        let mut named = words
            .iter()
            .filter_map(|word| self.by_name.get(word))
            .flatten();
        named.any(|member| {
            reaches(member) || member.namespace.is_empty() || words.contains(&*member.namespace)
        })
    }

    /// Moves out the candidates that belong with the set, directly or through each other, and adds them to it.
    pub fn absorb<T>(&mut self, candidates: &mut Vec<T>, object: impl Fn(&T) -> &Object) -> Vec<T> {
        /// Links in a chain of names.
        const MAX_DEPTH: usize = 16;
        let mut found = Vec::new();
        for _ in 0..MAX_DEPTH {
            let next = Vec::from_iter(candidates.extract_if(.., |it| self.includes(object(it))));
            if next.is_empty() {
                break;
            }
            next.iter().for_each(|it| self.insert(object(it)));
            found.extend(next);
        }
        found
    }
}

/// Each text, and its parts that could be names, as in `shop/db` or `shop_db_apps_StatefulSet`.
fn add_words(value: &Value, words: &mut BTreeSet<String>) {
    let parts = text(value).split(|it: char| !it.is_ascii_alphanumeric() && !"-.".contains(it));
    words.extend(
        parts
            .chain([text(value)])
            .filter(|it| (1..=253).contains(&it.len()))
            .map(str::to_owned),
    );
    entries(value)
        .map(|(_, child)| child)
        .chain(items(value))
        .for_each(|child| add_words(child, words));
}
