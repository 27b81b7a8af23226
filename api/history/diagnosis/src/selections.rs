//! Caches the workloads that a selector matches, because each caller of a Service asks for them.

use std::cell::RefCell;
use std::collections::BTreeMap;

use eventstore::{Digest, Key};

use crate::object::Decoded;

/// The cache starts again at this size.
const MAX_SELECTIONS: usize = 10_000;

/// A selector in a scene.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Selection {
    pub at: u64,
    /// Of a sandbox.
    pub digest: Option<Digest>,
    /// The resource and the namespace.
    pub place: Key,
    pub selector: String,
}

#[derive(Default)]
pub(crate) struct Selections(RefCell<BTreeMap<Selection, Vec<Decoded>>>);

impl Selections {
    pub fn get_or_search(
        &self,
        selection: Selection,
        search: impl FnOnce() -> Vec<Decoded>,
    ) -> Vec<Decoded> {
        if let Some(known) = self.0.borrow().get(&selection) {
            return known.clone();
        }

        let found = search();
        let mut known = self.0.borrow_mut();
        if known.len() >= MAX_SELECTIONS {
            known.clear();
        }
        known.insert(selection, found.clone());
        found
    }
}
