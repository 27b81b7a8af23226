//! Bounds what the YAML documents of one request or file expand to.

use crate::weight;
use std::cell::Cell;

/// How much anchors and aliases may copy.
const MAX_ALIAS_BYTES: usize = 8 << 20;

#[derive(Debug, Default)]
pub struct Budget {
    weight: weight::Budget,
    copied_bytes: Cell<usize>,
}

impl Budget {
    pub fn new(max_weight: usize) -> Self {
        Self {
            weight: weight::Budget::new(max_weight),
            ..Self::default()
        }
    }

    /// The weight of the documents so far.
    pub fn used(&self) -> usize {
        self.weight.used()
    }

    pub fn is_exceeded(&self) -> bool {
        self.charge_copy(0, 0).is_err()
    }

    pub(super) fn charge(&self, weight: usize) -> Result<(), String> {
        self.weight
            .charge(weight)
            .map_err(|why| format!("yaml: {why}"))
    }

    pub(super) fn charge_copy(&self, bytes: usize, weight: usize) -> Result<(), String> {
        self.copied_bytes.set(self.copied_bytes.get() + bytes);
        let charged = if self.copied_bytes.get() <= MAX_ALIAS_BYTES {
            self.weight.charge(weight)
        } else {
            Err(format!(
                "anchors and aliases may copy {} MiB",
                MAX_ALIAS_BYTES >> 20
            ))
        };
        charged.map_err(|why| format!("yaml: document contains excessive aliasing: {why}"))
    }
}
