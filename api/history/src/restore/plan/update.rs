//! Plans the restore of an object that exists both now and in the past: an update or, if that is refused, a replacement.

use super::claims::ClaimUpdate;
use super::create::COMPLETED;
use super::{CONTROLLED, NAMESPACE_TERMINATING, Planner};
use crate::restore::desired::{recreated, rolled_back};
use crate::restore::step::Action;
use crate::restore::terminating::MAX_WAIT_S;
use admission::write::{Refusal, SECRETS, Stage, Write};
use eventstore::Object;
use kinds::kind::Kind;
use serde_json::Value;
use types::deletion::DeleteOptions;
use types::error::StatusError;
use types::json::take_from;
use types::write::Operation;

/// The default grace period is as long as the restore's whole wait, so a replacement shortens it to this. A longer one is respected.
const REPLACEMENT_GRACE_S: i64 = MAX_WAIT_S as i64 - 5;

impl Planner<'_> {
    /// Plans the update, unless it changes the object's claims: that is returned, to be planned together with the others that do.
    pub(super) fn update(
        &mut self,
        kind: &Kind,
        past: &Object,
        current: &Object,
    ) -> Result<Option<ClaimUpdate>, StatusError> {
        let key = &current.key;
        // An unchanged Secret needs no key.
        if key.resource == SECRETS && past.body() == current.body() && !current.is_terminating() {
            return Ok(None);
        }
        let Some(was) = self.open_or_skip(kind, past)? else {
            return Ok(None);
        };
        let Some(old) = self.open_or_skip(kind, current)? else {
            return Ok(None);
        };
        if kind.strategy.restore().is_derived(&was) {
            self.skip_if_named(key, CONTROLLED);
            return Ok(None);
        }
        if let (Some(then), Some(now)) = (self.manager(kind, &was), self.manager(kind, &old)) {
            // The garbage collector is about to delete a dependent whose owner is gone.
            let is_going = current.is_terminating() || !now.exists(self.inputs.view);
            match is_going && self.is_history(kind, &then, &was)? {
                true => self.wait_until_gone(current),
                false => self.skip_if_named(key, CONTROLLED),
            }
            return Ok(None);
        }
        if current.is_terminating() {
            self.wait_until_gone(current);
            return Ok(None);
        }
        if self.is_in_terminating_namespace(key) {
            self.skip(key, NAMESPACE_TERMINATING);
            return Ok(None);
        }
        let Some(owners) = self.owners(key, &was) else {
            return Ok(None);
        };
        let mut new = rolled_back(kind, &was, &old, owners.clone());
        self.update_storage(key, &was, &old, &mut new);
        if new == old {
            return Ok(None);
        }
        take_from(&was["metadata"], &mut new["metadata"], "managedFields");
        // The same object has had these values before. A different one may have acted on its own, such as a selector or a command.
        let allow_immutable =
            past.uid() == current.uid() || kind.strategy.restore().may_overwrite_replacement();
        let write = Write {
            allow_immutable,
            ..Write::new(kind, key.clone(), Operation::Update(new))
        };
        match self.prepared(write.clone()) {
            Ok(new) if kind.strategy.claims(&old) != kind.strategy.claims(&new) => {
                return Ok(Some(ClaimUpdate::new(write, old, new)));
            }
            Ok(_) => self.write_or_skip(Action::Update, write),
            Err(refusal) if refusal.stage == Stage::Validation => {
                let hooks = kind.strategy.restore();
                let was_replaced = self.inputs.restored.get(key) == Some(&Action::Delete);
                if hooks.has_completed(&was) {
                    self.leave_out(key, COMPLETED);
                } else if was_replaced || hooks.is_permanent(&key.name) || !hooks.may_be_replaced()
                {
                    self.skip(key, &refusal.status.message);
                } else if let Err(refusal) =
                    self.replace(kind, current, recreated(kind, was, owners))
                {
                    self.skip(key, &refusal.status.message);
                }
            }
            Err(refusal) => self.skip(key, &refusal.status.message),
        }
        Ok(None)
    }

    /// Plans the deletion of `current`, but only if the write path would accept `new` in its place.
    fn replace(&mut self, kind: &Kind, current: &Object, new: Value) -> Result<(), Refusal> {
        let write = |operation| Write::new(kind, current.key.clone(), operation);
        self.prepared(write(Operation::Create(new)))?;
        let own_grace_s = kind.strategy.delete_grace(&current.to_value(), None);
        let options = DeleteOptions {
            grace_s: own_grace_s
                .filter(|grace_s| *grace_s <= MAX_WAIT_S as i64)
                .map(|grace_s| grace_s.min(REPLACEMENT_GRACE_S)),
            ..super::with_dependents(kind)
        };
        let deletion = self.admit(Action::Delete, write(Operation::Delete(options)))?;
        self.replacements.extend(deletion.map(|(step, _)| step));
        Ok(())
    }
}
