//! Plans the deletion of an object that cannot be updated to its past version, once that version is known to be accepted in its place.

use super::{Planner, with_dependents};
use crate::adoption::selector_of;
use crate::notes::Note;
use crate::reason::Reason;
use crate::step::MAX_WAIT_S;
use crate::step::{Action, Step};
use crate::volume_problems::volume_problem;
use crate::volumes::CLAIMS;
use admission::write::Write;
use eventstore::Object;
use kinds::kind::Kind;
use kinds::restore::Dependents;
use past::Moment;
use serde_json::Value;
use std::sync::Arc;
use types::deletion::Propagation;
use types::error::StatusError;
use types::write::Operation;

/// The default grace period is as long as the restore's whole wait, so a replacement shortens it to this. A longer one is respected.
const REPLACEMENT_GRACE_S: i64 = MAX_WAIT_S as i64 - 5;

impl Planner<'_> {
    /// A later plan creates the past version.
    pub(super) fn replace(
        &mut self,
        kind: &Kind,
        past: &Arc<Object>,
        was: &Value,
        current: &Arc<Object>,
        is_merged: bool,
    ) -> Result<(), StatusError> {
        let key = &current.key;
        if let Some(why) = volume_problem(self.inputs, key, was)? {
            self.note(key, Reason::NotReplacedWithoutVolume(why));
            return Ok(());
        }
        let Some(mut new) = self.with_owners(kind, key, was) else {
            // Another object keeps the name, which is worse than an absence.
            let is_exempt = |note: &Note| {
                note.key == *key
                    && matches!(
                        note.reason,
                        Reason::Exempt {
                            is_named: false,
                            ..
                        }
                    )
            };
            if self.plan.notes.pop_if(is_exempt).is_some() {
                self.note(key, Reason::NotReplacedWithoutOwners);
            }
            return Ok(());
        };
        self.add_last_state(kind, past, was, &mut new)?;
        let create = Write::new(kind, key.clone(), Operation::Create(new));
        if let Err(refusal) = self.check_replacement(create) {
            self.note(key, Reason::Refused(refusal.status.message));
            return Ok(());
        }
        let (orphans, mut options) = (self.can_adopt(kind, was, current)?, with_dependents(kind));
        let (inputs, now) = (self.inputs, Moment::now(self.inputs.view.clone()));
        let dependents = if orphans {
            Vec::new()
        } else {
            self.live_dependents
                .of(inputs.catalog, &now, current, true)?
        };
        let mut deleted = dependents.iter().map(|it| &it.object).chain([current]);
        if let Some(effect) = deleted.find_map(|it| inputs.irreversible(it, inputs.is_named(key))) {
            self.note(key, Reason::OnlyReplaceable(effect));
            return Ok(());
        }
        let own_grace_s = kind.strategy.delete_grace(&current.to_value(), None);
        options.grace_s = own_grace_s
            .filter(|grace_s| *grace_s <= MAX_WAIT_S as i64)
            .map(|grace_s| grace_s.min(REPLACEMENT_GRACE_S));
        if orphans {
            options.propagation = Some(Propagation::Orphan);
        }
        match self.admit(
            Action::Delete,
            Write::new(kind, key.clone(), Operation::Delete(options)),
        ) {
            Ok(Some((step, _))) => {
                let discards = self.discards(key, is_merged)?;
                self.replacements.push(Step {
                    orphans,
                    discards,
                    ..step
                });
            }
            Ok(None) => {}
            Err(refusal) => self.note(key, Reason::Refused(refusal.status.message)),
        }
        Ok(())
    }

    /// Whether the past version can take over the dependents of `current`: a workload by its selector, another owner through the restore.
    fn can_adopt(
        &mut self,
        kind: &Kind,
        was: &Value,
        current: &Arc<Object>,
    ) -> Result<bool, StatusError> {
        let manages =
            |resource| kind.strategy.restore().dependents(resource) != Dependents::Restored;
        if ["pods", "apps/replicasets", "batch/jobs", CLAIMS]
            .into_iter()
            .any(manages)
        {
            let labels = &current.to_value()["spec"]["template"]["metadata"]["labels"];
            return Ok(selector_of(was).is_some_and(|selector| selector.matches(labels)));
        }
        let now = Moment::now(self.inputs.view.clone());
        Ok(!self
            .live_dependents
            .of(self.inputs.catalog, &now, current, false)?
            .is_empty())
    }
}
