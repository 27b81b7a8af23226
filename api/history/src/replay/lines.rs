//! Renders a replayed round and its decisions as JSON. docs/debugging.md describes the fields.

use super::{Reason, ReplayedRound, Verdict};
use crate::audit::diff::{full_diff, without_noise};
use crate::audit::event_json::{of_envelope, shown_intent};
use crate::audit::viewer::Viewer;
use eventstore::{Key, Time};
use eventstore_disk::Store;
use kinds::catalog::Catalog;
use kinds::mask;
use reconcilers::{Decision, World};
use serde_json::{Value, json};
use types::write::Operation;

/// The writes of one decision that are shown with their content. Further ones have only their key and operation.
const MAX_DETAILED_WRITES: usize = 20;

/// `decisions`: how many of them the caller sees. The digests cover them all.
pub(super) fn round(viewer: &Viewer, round: &ReplayedRound, decisions: usize) -> Value {
    let recorded = round.recorded.as_ref().filter(|_| viewer.sees_everything());
    let replayed = round.replayed.as_ref().filter(|_| viewer.sees_everything());
    let reason = match round.verdict {
        Verdict::NotComparable(reason) => Some(reason_name(reason)),
        Verdict::Equal | Verdict::EqualByEvents | Verdict::Different => None,
    };
    json!({
        "type": "round", "revision": round.revision, "world": round.round.world, "clock": round.round.clock.milli(),
        "decisions": decisions, "result": result_name(round.verdict), "reason": reason,
        "recordedDigest": recorded.map(|recorded| recorded.all.to_string()),
        "replayedDigest": replayed.map(|(_, replayed)| replayed.digest.to_string()),
    })
}

pub(super) fn reason_name(reason: Reason) -> &'static str {
    match reason {
        Reason::Pruned => "pruned",
        Reason::OtherLogic => "otherLogic",
        Reason::NoConfiguration => "noConfiguration",
        Reason::NoDigest => "noDigest",
    }
}

fn result_name(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Equal | Verdict::EqualByEvents => "equal",
        Verdict::Different => "different",
        Verdict::NotComparable(_) => "notComparable",
    }
}

pub(super) fn key(key: &Key) -> Value {
    json!({"resource": &*key.resource, "namespace": &*key.namespace, "name": &*key.name})
}

pub(super) struct Renderer<'a> {
    pub viewer: &'a Viewer,
    pub store: &'a Store,
    pub catalog: &'a Catalog,
    pub show_secrets: bool,
    pub world: &'a World,
}

impl Renderer<'_> {
    pub fn decision(&self, round: &ReplayedRound, position: usize, decision: &Decision) -> Value {
        let (controller, decided) = &round.round.decided[position];
        let record = round
            .recorded
            .as_ref()
            .and_then(|recorded| recorded.decisions.get(position));
        let result = match round.verdict {
            verdict if round.mismatches.contains(&position) => verdict,
            _ if record.is_some() => Verdict::Equal,
            Verdict::Different => Verdict::NotComparable(Reason::NoDigest),
            verdict => verdict,
        };
        let mut written = 0;
        let drafts = decision.drafts.iter().map(|draft| {
            let writes = draft.writes.iter().filter(|(key, _)| self.viewer.sees(key));
            let writes = writes.map(|(key, operation)| {
                written += 1;
                self.write(key, operation, written <= MAX_DETAILED_WRITES)
            });
            let expectations = draft.expectations.iter().filter(|one| self.viewer.sees(&one.key));
            let expectations = expectations.map(|one| json!({"key": key(&one.key), "is": one.is.to_string()}));
            let keys = draft.writes.iter().map(|(key, _)| key);
            let (name, text) = shown_intent(self.viewer, controller, &draft.intent, keys);
            json!({"intent": name, "intentText": text, "expectations": Vec::from_iter(expectations), "writes": Vec::from_iter(writes)})
        });
        let drafts = Vec::from_iter(drafts);
        let object = self.world.get(decided);
        json!({
            "type": "decision", "round": round.revision, "controller": &**controller, "key": key(decided), "result": result_name(result),
            "clock": round.round.clock.milli(),
            "wokenBy": record.and_then(|record| self.cause(record.woken_by)),
            "objectRevision": object.map(|cached| cached.object.revision()),
            "object": object.map(|cached| self.object(decided, &self.viewer.open(&cached.object))),
            "drafts": drafts,
            "waiting": decision.waiting.as_ref().map(|waiting| self.viewer.waiting_text(decided, waiting)),
            "requeueAt": decision.requeue_at.map(Time::milli),
        })
    }

    /// The event that holds a revision, with the key that changed. Only the revision, if the event was pruned.
    fn cause(&self, revision: u64) -> Option<Value> {
        if revision == 0 {
            return None;
        }
        let Ok(Some(event)) = self.store.recorded_at(revision) else {
            return Some(json!({"changeRevision": revision}));
        };
        if !self.viewer.sees_event(&event.envelope) {
            return Some(json!({"changeRevision": revision, "forbidden": true}));
        }
        let mut item = of_envelope(self.viewer, &event.envelope);
        item.insert("changeRevision".into(), json!(revision));
        let mut changes = event.envelope.happened.changes().iter();
        if let Some(change) =
            changes.find(|change| change.revision == revision && !change.key.hidden())
            && self.viewer.sees(&change.key)
        {
            item.insert("key".into(), key(&change.key));
        }
        Some(Value::Object(item))
    }

    /// A new object is shown whole, and a changed one by its fields.
    fn write(&self, written: &Key, operation: &Operation, is_detailed: bool) -> Value {
        let name = match operation {
            Operation::Create(_) => "create",
            Operation::Update(_) => "update",
            Operation::Status(_) => "status",
            Operation::Scale(_) => "scale",
            Operation::Bind(_) => "bind",
            Operation::Finalize(_) => "finalize",
            Operation::Delete(_) => "delete",
            Operation::Record(_) => "record",
        };
        let mut line = json!({"key": key(written), "operation": name});
        let mut after = operation.object().filter(|_| is_detailed).cloned();
        if let Some(after) = &mut after {
            self.viewer.mask(written, after);
        }
        match (&after, self.world.get(written)) {
            (None, _) => {}
            (Some(after), None) => line["object"] = self.object(written, after),
            (Some(after), Some(before)) => {
                let mut diff = full_diff(&self.viewer.open(&before.object), after);
                if let Some(kind) = self.masked_kind(written) {
                    mask::diff(kind, &mut diff);
                }
                line["diff"] = Value::Array(diff);
            }
        }
        line
    }

    fn object(&self, key: &Key, object: &Value) -> Value {
        let mut object = without_noise(object);
        if let Some(kind) = self.masked_kind(key) {
            mask::object(kind, &mut object);
        }
        object
    }

    fn masked_kind(&self, key: &Key) -> Option<&kinds::kind::Kind> {
        self.catalog
            .by_resource(&key.resource)
            .filter(|_| !self.show_secrets)
    }
}
