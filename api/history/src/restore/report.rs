//! The `items` of a restore's response: each changed object with its diff.

use super::step::{Action, Step};
use eventstore::Key;
use serde_json::{Map, Value, json};

/// Bytes of diffs in one response. Later items are listed without theirs.
const MAX_DIFF_BYTES: usize = 16 << 20;

#[derive(Default)]
pub(super) struct Report {
    pub items: Vec<Value>,
    diff_bytes: usize,
}

impl Report {
    pub fn extend(&mut self, steps: &[Step]) {
        for step in steps {
            self.push(&step.key, step.action, &step.diff);
        }
    }

    pub fn push(&mut self, key: &Key, action: Action, diff: &[Value]) {
        let mut item = Map::new();
        item.insert(
            "key".into(),
            json!({"resource": &*key.resource, "namespace": &*key.namespace, "name": &*key.name}),
        );
        item.insert("change".into(), json!(action.name()));
        self.diff_bytes += json!(diff).to_string().len();
        if self.diff_bytes <= MAX_DIFF_BYTES {
            item.insert("diff".into(), json!(diff));
        } else {
            item.insert("diff".into(), json!([]));
            item.insert("diffLeftOut".into(), json!(true));
        }
        self.items.push(Value::Object(item));
    }
}
