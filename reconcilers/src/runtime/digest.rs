//! The digest of a round's decisions, as the reconcilers made them: before admission, and without reports of refusals.
//!
//! It covers every draft, what a key waits for, and when it is to be decided again. A change to this encoding needs a new `LOGIC`.

use super::{Decision, Draft};
use eventstore::{Digest, encode};
use serde_json::json;
use types::deletion::{DeleteOptions, Propagation};
use types::write::Operation;

/// Takes a round's decisions in order.
#[derive(Default)]
pub(super) struct Digester {
    all: Digest,
    count: u64,
    /// Reused for each decision's encoding.
    buffer: Vec<u8>,
}

impl Digester {
    /// Returns the decision's short digest. Most decisions are empty; those cost no hashing, and get 0.
    pub fn add(&mut self, decision: &Decision) -> u32 {
        self.count += 1;
        if *decision == Decision::nothing() {
            return 0;
        }
        self.buffer.clear();
        let waiting = decision.waiting.as_ref().map(ToString::to_string);
        let head = (decision.drafts.len(), waiting, decision.requeue_at);
        self.buffer.extend(encode(&head));
        for draft in &decision.drafts {
            write_draft(&mut self.buffer, draft);
        }
        let Digest(own) = Digest::of(&[&self.buffer]);
        self.all = Digest::of(&[&self.all.0, &self.count.to_be_bytes(), &own]);
        u32::from_be_bytes([own[0], own[1], own[2], own[3]])
    }

    pub fn finish(self) -> Digest {
        self.all
    }
}

/// Each part delimits itself, so two different drafts never have the same bytes.
fn write_draft(buffer: &mut Vec<u8>, draft: &Draft) {
    let keys = Vec::from_iter(draft.writes.iter().map(|(key, _)| key));
    buffer.extend(encode(&(&draft.intent, &draft.expectations, keys)));
    for (_, operation) in &draft.writes {
        let (tag, value) = match operation {
            Operation::Create(object) => (b'c', object),
            Operation::Update(object) => (b'u', object),
            Operation::Status(object) => (b's', object),
            Operation::Scale(object) => (b'n', object),
            Operation::Bind(object) => (b'b', object),
            Operation::Finalize(object) => (b'f', object),
            Operation::Migrate => (b'm', &serde_json::Value::Null),
            Operation::Record(object) => (b'r', object),
            Operation::Delete(DeleteOptions {
                grace_s,
                propagation,
                uid,
                resource_version,
            }) => {
                let propagation = propagation.map(|propagation| match propagation {
                    Propagation::Background => 0,
                    Propagation::Foreground => 1,
                    Propagation::Orphan => 2,
                });
                (b'd', &json!([grace_s, propagation, uid, resource_version]))
            }
        };
        buffer.push(tag);
        serde_json::to_writer(&mut *buffer, value).expect("a JSON value can be written to memory");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::Waiting;
    use crate::runtime::change::absent;
    use eventstore::{Intent, Key, Time};
    use std::collections::BTreeSet;

    #[test]
    fn every_part_of_a_decision_and_its_position_count() {
        let key = |name| Key::new("pods", "default", name);
        let draft = |name, operation| Draft {
            intent: Intent::Create,
            expectations: Vec::new(),
            writes: vec![(key(name), operation)],
        };
        let create = || draft("a", Operation::Create(json!({"x": 1})));
        let drafts = [
            create(),
            draft("b", Operation::Create(json!({"x": 1}))),
            draft("a", Operation::Create(json!({"x": 2}))),
            draft("a", Operation::Update(json!({"x": 1}))),
            draft("a", Operation::Delete(DeleteOptions::default())),
            draft("a", Operation::Delete(DeleteOptions::immediately())),
            Draft {
                intent: Intent::Update,
                ..create()
            },
            Draft {
                expectations: vec![absent(&key("a"))],
                ..create()
            },
        ];
        let mut rounds = Vec::from_iter(drafts.map(|draft| vec![Decision::propose(draft)]));
        rounds.extend([
            vec![Decision::nothing()],
            vec![Decision::nothing(), Decision::propose(create())],
            vec![Decision::wait(Waiting::Paused)],
            vec![Decision::nothing().requeue(Time::from_s(1))],
        ]);
        let digests = rounds.iter().map(|decisions| {
            let mut digester = Digester::default();
            for decision in decisions {
                digester.add(decision);
            }
            digester.finish()
        });
        assert_eq!(BTreeSet::from_iter(digests).len(), rounds.len());
    }
}
