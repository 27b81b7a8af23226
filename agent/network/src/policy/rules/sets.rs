//! The named sets of the rules. A set is named after its content, so equal ones are shared, and one that stays is not written again.
//!
//! Anonymous sets would be written with each rule, and `nft` takes quadratic time for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use sha2::{Digest, Sha256};

#[derive(Debug, Default)]
pub struct Sets {
    pub by_name: BTreeMap<String, Arc<Set>>,
    /// In all of them.
    pub elements: usize,
}

/// In `nft`'s syntax.
#[derive(Debug, PartialEq, Eq)]
pub struct Set {
    pub declaration: String,
    pub elements: String,
}

impl Sets {
    /// What a rule compares with to match one of the elements, which have the type `kind`. `None` if there are none.
    pub(super) fn operand(
        &mut self,
        kind: &str,
        elements: impl Iterator<Item = String>,
    ) -> Option<String> {
        let mut list = Vec::from_iter(elements);
        if list.is_empty() || (list.len() == 1 && !kind.contains('.')) {
            return list.pop();
        }
        let elements = format!("{{ {} }}", list.join(", "));
        let flags = if elements.contains('-') {
            " flags interval;"
        } else {
            ""
        };
        let name = name_after("set", &elements);
        self.by_name.entry(name.clone()).or_insert_with(|| {
            self.elements += list.len();
            Arc::new(Set {
                declaration: format!("{{ type {kind};{flags} }}"),
                elements,
            })
        });
        Some(format!("@{name}"))
    }
}

/// Long enough that no team can find content with the name of another's.
pub fn name_after(prefix: &str, content: &str) -> String {
    format!("{prefix}-{}", hex::encode(&Sha256::digest(content)[..16]))
}
