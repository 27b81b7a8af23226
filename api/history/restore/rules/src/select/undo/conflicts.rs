//! Decides between a selected change's inverse and a later change that is in its way: by the request's answers, or with a question.

use std::collections::BTreeSet;
use std::sync::Arc;

use admission::write::SECRETS;
use eventstore::{Folded, Key, Object};
use protocol::FieldChange;
use serde_json::Value;

use super::invert::{Inverter, Later};
use crate::answers::Side;
use crate::notes::{Cure, Note};
use crate::reason::{Conflict, FieldValues, Reason};
use past::Read;
use past::desired::desired_state;
use past::revert;
use past::{Version, editors};

/// The longest value that a conflict's text has, and the fields that are reported for one change.
const MAX_VALUE_BYTES: usize = 80;
const MAX_FIELDS: usize = 100;
/// The later edits of an object that are read to find the writers of a field. Any earlier one counts as a writer.
const MAX_EDITS: usize = 200;

/// What the earlier version of an object is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Earlier {
    Present,
    Absent,
    /// Its deletion runs another program's finalizer, so only its name answers the question.
    AbsentForGood,
}

impl Inverter<'_> {
    /// Whether the earlier version wins against the changes `later`. If not, the conflict is noted.
    pub(super) fn decide<'v>(
        &mut self,
        key: &Key,
        conflict: Conflict,
        later: impl IntoIterator<Item = &'v Version> + Clone,
        earlier: Earlier,
    ) -> bool {
        let edits = Vec::from_iter(later.clone().into_iter().filter(|it| it.is_edit()));
        let users = BTreeSet::from_iter(edits.iter().filter_map(|it| Some(it.user()?.to_string())));
        let newest = edits.iter().map(|it| it.record.revision).fold(0, u64::max);
        let side = match self.answers.of_conflict(key, &users, newest) {
            Some(Side::Earlier)
                if earlier == Earlier::AbsentForGood && !self.answers.reverts(key) =>
            {
                None
            }
            Some(Side::Earlier) => return true,
            side => side,
        };

        let is_open = side.is_none();
        if is_open {
            self.notes.cures.push(match earlier {
                Earlier::Present => Cure::RevertConflicts,
                Earlier::Absent | Earlier::AbsentForGood => Cure::Keep(key.clone()),
            });
        }
        let editors = editors(later);
        self.notes.add(
            key,
            Reason::Conflict {
                conflict,
                editors,
                is_open,
            },
        );
        self.conflicts += 1;
        false
    }

    /// The paths of the fields that get their earlier values. What only built-in controllers have changed is no conflict.
    pub(super) fn decide_fields(
        &mut self,
        change: &Folded,
        conflicts: &[revert::Conflict],
        later: &Later,
    ) -> Read<BTreeSet<String>> {
        let key = &change.key;
        let mut writers = vec![Vec::new(); conflicts.len()];
        let edits = later.versions.iter().filter(|it| !is_by_controller(it));
        for (count, edit) in edits.enumerate() {
            let sides = if count < MAX_EDITS {
                self.desired_sides(edit)?
            } else {
                None
            };
            for (conflict, writers) in conflicts.iter().zip(&mut writers) {
                let differs = |[before, after]: &[Value; 2]| {
                    conflict.value_in(before) != conflict.value_in(after)
                };
                writers.extend(sides.as_ref().is_none_or(differs).then_some(edit));
            }
        }
        let has_controller = !later.is_cut && later.versions.iter().any(is_by_controller);
        let known = self.conflicts;
        let mut reverted = BTreeSet::new();
        let mut has_question = false;
        for (conflict, writers) in conflicts.iter().zip(writers) {
            let why = describe(change, conflict);
            if (writers.is_empty() && has_controller)
                || self.decide(key, why, writers, Earlier::Present)
            {
                reverted.insert(conflict.path.clone());
                continue;
            }

            // Beyond the bound, only the first open conflict is still noted.
            let is_open = self
                .notes
                .iter()
                .next_back()
                .is_some_and(Note::is_open_conflict);
            if self.conflicts > known + MAX_FIELDS && (has_question || !is_open) {
                self.notes.pop_if(|_| true);
                continue;
            }
            has_question |= is_open;

            if key.resource != SECRETS {
                let [earlier, _, present] = conflict.values.clone();
                let fields = self.notes.conflict_fields.entry(key.clone()).or_default();
                fields.push(FieldChange {
                    path: conflict.path.clone(),
                    keyed_path: None,
                    from: present,
                    to: earlier,
                });
            }
        }
        Ok(reverted)
    }

    /// Masks the removed values that the conflicts would show. The versions are those before the change, after it, and now.
    pub(super) fn mask_values(
        &self,
        key: &Key,
        versions: [&Value; 3],
        conflicts: &mut [revert::Conflict],
    ) {
        let Some(mask) = self.caller.removed_values(key) else {
            return;
        };

        let [mut before, mut after, mut now] = versions.map(Value::clone);
        mask.mask_pair(&mut before, &mut after);
        // It is a past version too, if later changes were already inverted.
        mask.mask(&mut now);

        for conflict in conflicts {
            let values = [&before, &after, &now].map(|it| conflict.value_in(it).cloned());
            conflict.values = values.map(Option::unwrap_or_default);
        }
    }

    /// Before and after an edit. None if one cannot be read.
    fn desired_sides(&self, edit: &Version) -> Read<Option<[Value; 2]>> {
        let change = self.reader.change(&edit.record)?;
        let open = |side: Option<Arc<Object>>| Some(desired_state(&self.caller.open(&side?)?));
        Ok(open(change.before).zip(open(change.after)).map(Into::into))
    }
}

/// In a mirror's source, the autoscaler is a user.
fn is_by_controller(version: &Version) -> bool {
    let autoscalers = [
        "system:kube-controller-manager",
        "system:serviceaccount:kube-system:horizontal-pod-autoscaler",
    ];
    !version.is_edit()
        || version
            .user()
            .is_some_and(|user| autoscalers.contains(&&*user))
}

fn describe(change: &Folded, conflict: &revert::Conflict) -> Conflict {
    let values = conflict
        .values
        .each_ref()
        .map(|value| (!value.is_null()).then(|| value.to_string()));
    let is_long = values.iter().flatten().any(|it| it.len() > MAX_VALUE_BYTES);
    let is_shown = change.key.resource != SECRETS && !is_long;

    let [before, after, now] = values;
    Conflict::Field {
        path: conflict.path.clone(),
        revision: change.revision,
        values: is_shown.then(|| Box::new(FieldValues { before, after, now })),
    }
}
