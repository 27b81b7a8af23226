//! The `items` of a restore's response: each changed object with its diff.

use crate::step::{Action, Step};
use eventstore::Key;
use protocol::{FieldChange, RestoreItem, to_json};

/// Bytes of diffs in one response. Later items are listed without theirs.
const MAX_DIFF_BYTES: usize = 16 << 20;

#[derive(Default)]
pub struct Report {
    pub items: Vec<RestoreItem>,
    diff_bytes: usize,
}

impl Report {
    pub fn extend(&mut self, steps: &[Step]) {
        for step in steps.iter().filter(|step| !step.is_silent) {
            self.push(&step.key, step.action, &step.diff, &step.discards)
                .purpose
                .clone_from(&step.purpose);
        }
    }

    pub fn push(
        &mut self,
        key: &Key,
        action: Action,
        diff: &[FieldChange],
        discards: &[String],
    ) -> &mut RestoreItem {
        self.diff_bytes += to_json(&diff).len();
        let fits = self.diff_bytes <= MAX_DIFF_BYTES;
        self.items.push_mut(RestoreItem {
            key: key.into(),
            change: action.change(),
            diff: if fits { diff.to_vec() } else { Vec::new() },
            diff_left_out: !fits,
            discards: discards.to_vec(),
            purpose: None,
        })
    }
}
