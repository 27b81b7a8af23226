//! Passes the writes of a plan through the write path.

use std::borrow::Cow;

use admission::write::{Effect, Overlay, Refusal, Stage, Transaction, Write};
use serde_json::Value;

use super::Planner;
use crate::reason::Reason;
use crate::step::{Action, Step};

impl Planner<'_> {
    /// The object as the write path prepares and validates it, before allocation.
    pub(super) fn prepared(&self, write: Write) -> Result<Value, Refusal> {
        self.inputs.caller.check_write(&write)?;
        let transaction = Transaction::new(self.inputs.env, self.overlay.clone());
        let is_validated =
            !self.inputs.is_mirror || self.may_need_replacement(&transaction, &write);
        let masked = self.refusal_mask(&write);
        let mut pending = transaction.begin(write).map_err(&masked)?;
        if is_validated {
            transaction.validate(&mut pending).map_err(&masked)?;
        }
        Ok(pending.object().clone())
    }

    /// Masks the removed values that a refusal of this write quotes.
    fn refusal_mask(&self, write: &Write) -> impl Fn(Refusal) -> Refusal + use<> {
        let mask = self.inputs.caller.removed_values(&write.key);
        let quoted = mask.and_then(|mask| Some((mask, write.operation.object()?.clone())));
        move |mut refusal| {
            if let Some((mask, object)) = &quoted {
                mask.mask_messages(object.clone(), [&mut refusal.status.message]);
            }
            refusal
        }
    }

    /// Whether another object has taken the name, and our rules accept the past values. A refusal is then about the change alone.
    fn may_need_replacement(&self, transaction: &Transaction, write: &Write) -> bool {
        let was = self.inputs.past.get(&write.key);
        let was = self.retained_or_fail(was).flatten();
        let values = Write {
            allow_immutable: true,
            ..write.clone()
        };
        was.map(|it| it.uid()) != self.inputs.view.get(&write.key).map(|it| it.uid())
            && transaction
                .begin(values)
                .is_ok_and(|mut it| transaction.validate(&mut it).is_ok())
    }

    /// Whether the write must still pass admission as the caller.
    pub(super) fn needs_check(&self) -> bool {
        !self.inputs.caller.is_administrator() && !self.inputs.is_mirror
    }

    /// Passes one write through the write path, and returns its step and the overlay after it. None: it changes nothing.
    pub(super) fn admit(
        &self,
        action: Action,
        write: Write,
    ) -> Result<Option<(Step, Overlay)>, Refusal> {
        self.inputs.caller.check_write(&write)?;
        let kept = self.needs_check().then(|| Box::new(write.clone()));
        let admitted = self.admit_without_rights(action, write)?;
        Ok(admitted.map(|(step, overlay)| {
            (
                Step {
                    write: kept,
                    ..step
                },
                overlay,
            )
        }))
    }

    pub(super) fn admit_without_rights(
        &self,
        action: Action,
        write: Write,
    ) -> Result<Option<(Step, Overlay)>, Refusal> {
        let kind = write.kind.clone();
        let mut transaction = Transaction::new(self.inputs.env, self.overlay.clone());
        let masked = self.refusal_mask(&write);
        let written = if self.inputs.is_mirror {
            transaction.write_foreign(write).map_err(masked)?
        } else {
            transaction.write(write).map_err(masked)?
        };
        if written.effect == Effect::Unchanged {
            return Ok(None);
        }
        let mut old = written
            .previous
            .map_or(Value::Null, |old| self.inputs.shown(&old));
        let prepared = transaction.finish();
        let mut new = Cow::Borrowed(&written.object);
        if let Some(mask) = self.inputs.caller.removed_values(&written.key) {
            mask.mask_pair(&mut old, new.to_mut());
        }
        let step = Step {
            diff: action.diff(Some(&kind), &old, &new),
            expectations: prepared.expectations,
            changes: prepared.changes,
            new_owners: self.new_owners(&written.object),
            ..Step::new(written.key, action, kind.strategy.restore().order())
        };
        Ok(Some((step, prepared.overlay)))
    }

    /// Adds the step of one write. A refusal leaves the plan unchanged.
    pub(super) fn write(&mut self, action: Action, write: Write) -> Result<(), Refusal> {
        if let Some((step, overlay)) = self.admit(action, write)? {
            self.overlay = overlay;
            self.plan.steps.push(step);
        }
        Ok(())
    }

    pub(super) fn write_or_skip(&mut self, action: Action, write: Write) {
        let key = write.key.clone();
        if let Err(refusal) = self.write(action, write) {
            self.note(&key, Reason::Refused(refusal.status.message));
        }
    }

    /// Checks the creation of an object whose name is still taken, which the write path notices only after all other checks.
    pub(super) fn check_replacement(&mut self, create: Write) -> Result<(), Refusal> {
        if let Err(refusal) = self.admit(Action::Create, create.clone())
            && (refusal.stage, refusal.status.code) != (Stage::Precondition, 409)
        {
            return Err(refusal);
        }
        if self.needs_check() {
            self.plan.checks.push(create);
        }
        Ok(())
    }
}
