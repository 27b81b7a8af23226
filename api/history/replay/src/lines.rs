//! Renders a replayed round and its decisions as the lines of a replay.

use super::{Reason, ReplayedRound, Verdict};
use audit::event_json::{of_envelope, shown_intent};
use audit::viewer::Viewer;
use eventstore::{Key, Time};
use eventstore_disk::Store;
use kinds::catalog::Catalog;
use kinds::mask;
use past::diff::{full_diff, without_noise};
use protocol::{
    Comparison, Draft, Expectation, NotComparable, Round, Trigger, Write, WriteOperation,
};
use reconcilers::{Decision, World};
use serde_json::Value;
use types::write::Operation;

/// The writes of one decision that are shown with their content. Further ones have only their key and operation.
const MAX_DETAILED_WRITES: usize = 20;

/// `decisions`: how many of them the caller sees. The digests cover them all.
pub(super) fn round(viewer: &Viewer, round: &ReplayedRound, decisions: usize) -> Round {
    let recorded = round.recorded.as_ref().filter(|_| viewer.sees_everything());
    let replayed = round.replayed.as_ref().filter(|_| viewer.sees_everything());
    let reason = match round.verdict {
        Verdict::NotComparable(reason) => Some(reason_name(reason)),
        Verdict::Equal | Verdict::EqualByEvents | Verdict::Different => None,
    };
    Round {
        revision: round.revision,
        world: round.round.world,
        clock: round.round.clock.milli(),
        decisions,
        result: result_name(round.verdict),
        reason,
        recorded_digest: recorded.map(|recorded| recorded.all.to_string()),
        replayed_digest: replayed.map(|(_, replayed)| replayed.digest.to_string()),
    }
}

pub(super) fn reason_name(reason: Reason) -> NotComparable {
    match reason {
        Reason::Pruned => NotComparable::Pruned,
        Reason::OtherLogic => NotComparable::OtherLogic,
        Reason::NoConfiguration => NotComparable::NoConfiguration,
        Reason::NoDigest => NotComparable::NoDigest,
    }
}

fn result_name(verdict: Verdict) -> Comparison {
    match verdict {
        Verdict::Equal | Verdict::EqualByEvents => Comparison::Equal,
        Verdict::Different => Comparison::Different,
        Verdict::NotComparable(_) => Comparison::NotComparable,
    }
}

pub(super) struct Renderer<'a> {
    pub viewer: &'a Viewer,
    pub store: &'a Store,
    pub catalog: &'a Catalog,
    pub show_secrets: bool,
    pub world: &'a World,
}

impl Renderer<'_> {
    pub fn decision(
        &self,
        round: &ReplayedRound,
        position: usize,
        decision: &Decision,
    ) -> protocol::Decision {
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
            let writes = draft
                .writes
                .iter()
                .filter(|(key, _)| self.viewer.sees_at(key, round.round.world));
            let writes = writes.map(|(key, operation)| {
                written += 1;
                self.write(key, operation, written <= MAX_DETAILED_WRITES)
            });
            let expectations = draft
                .expectations
                .iter()
                .filter(|one| self.viewer.sees_at(&one.key, round.round.world));
            let expectations = expectations.map(|one| Expectation {
                key: (&one.key).into(),
                is: one.is.to_string(),
            });
            let keys = draft.writes.iter().map(|(key, _)| key);
            let (name, text) = shown_intent(self.viewer, controller, &draft.intent, keys);
            Draft {
                intent: name.to_owned(),
                intent_text: text,
                expectations: expectations.collect(),
                writes: writes.collect(),
            }
        });
        let drafts = Vec::from_iter(drafts);
        let object = self.world.get(decided);
        protocol::Decision {
            round: round.revision,
            controller: controller.to_string(),
            key: decided.into(),
            result: result_name(result),
            clock: round.round.clock.milli(),
            woken_by: record.and_then(|record| self.cause(record.woken_by)),
            object_revision: object.map(|cached| cached.object.revision()),
            object: object.map(|cached| self.object(decided, &self.viewer.open(&cached.object))),
            drafts,
            waiting: decision
                .waiting
                .as_ref()
                .map(|waiting| self.viewer.waiting_text(decided, waiting)),
            requeue_at: decision.requeue_at.map(Time::milli),
        }
    }

    /// The event that holds a revision, with the key that changed. Only the revision, if the event was pruned.
    fn cause(&self, revision: u64) -> Option<Trigger> {
        if revision == 0 {
            return None;
        }
        let trigger = Trigger {
            change_revision: revision,
            ..Trigger::default()
        };
        let Ok(Some(event)) = self.store.recorded_at(revision) else {
            return Some(trigger);
        };
        if !self.viewer.sees_event(&event.envelope) {
            return Some(Trigger {
                forbidden: true,
                ..trigger
            });
        }
        let mut changes = event.envelope.happened.changes().iter();
        let change = changes.find(|change| change.revision == revision && !change.key.hidden());
        let change = change.filter(|change| self.viewer.sees_at(&change.key, change.revision));
        Some(Trigger {
            event: Some(of_envelope(self.viewer, &event.envelope)),
            key: change.map(|change| (&change.key).into()),
            ..trigger
        })
    }

    /// A new object is shown whole, and a changed one by its fields.
    fn write(&self, written: &Key, operation: &Operation, is_detailed: bool) -> Write {
        let name = match operation {
            Operation::Create(_) => WriteOperation::Create,
            Operation::Update(_) | Operation::Migrate => WriteOperation::Update,
            Operation::Status(_) => WriteOperation::Status,
            Operation::Scale(_) => WriteOperation::Scale,
            Operation::Bind(_) => WriteOperation::Bind,
            Operation::Finalize(_) => WriteOperation::Finalize,
            Operation::Delete(_) => WriteOperation::Delete,
            Operation::Record(_) => WriteOperation::Record,
        };
        let mut line = Write {
            key: written.into(),
            operation: name,
            object: None,
            diff: None,
        };
        let after = operation.object().filter(|_| is_detailed).cloned();
        match (after, self.world.get(written)) {
            (None, _) => {}
            (Some(mut after), None) => {
                self.viewer.mask(written, &mut after);
                line.object = Some(self.object(written, &after));
            }
            (Some(after), Some(before)) => {
                let (before, after) = self.viewer.open_write(&before.object, after);
                let mut diff = full_diff(&before, &after);
                if let Some(kind) = self.masked_kind(written) {
                    mask::diff(kind, &mut diff);
                }
                line.diff = Some(diff);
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
