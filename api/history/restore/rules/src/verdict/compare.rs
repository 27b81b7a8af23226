//! The final comparison: holds each selected object against its target, whatever the plans meant to do to it.

use std::collections::BTreeSet;

use eventstore::{Key, Object};
use kinds::kind::Kind;
use past::desired::{desired_state, recreated, rolled_back};
use past::diff::{self, full_diff};
use past::{Read, Version, editors, owners};
use serde_json::{Value, json};
use types::json::items;

use super::{Verdict, Verdicts};
use crate::adoption::Adoption;
use crate::inputs::Inputs;
use crate::notes::Notes;
use crate::reason::{Class, Difference, Exemption, Reason, Unchecked};
use crate::select::Selection;
use crate::volume_problems::lost_data;
use crate::volumes::CLAIMS;
use crate::writes::Plan;

const FAILED: [Class; 6] = [
    Class::Asked,
    Class::Skipped,
    Class::Waiting,
    Class::Terminating,
    Class::Held,
    Class::Lost,
];
const LEFT_TO_CONTROLLER: Reason = Reason::Exempt {
    why: Exemption::Controlled,
    is_named: false,
};

/// The verdicts of the selected objects, and a note for each difference.
pub struct Comparison {
    pub verdicts: Verdicts,
    pub notes: Notes,
}

/// One object as its target has it, and as it is. None: it is absent.
#[derive(Clone, Copy)]
struct Pair<'a> {
    kind: &'a Kind,
    key: &'a Key,
    past: Option<&'a Object>,
    current: Option<&'a Object>,
}

enum Found {
    Equal,
    /// It differs, and follows from its owner.
    LeftToController,
    Differs(Reason),
}

/// `plan` is a plan without steps, and `inputs` are those that it was made from.
pub fn compare(inputs: &Inputs, selection: &Selection, plan: &Plan) -> Read<Comparison> {
    let inputs = &Inputs {
        view: plan.view.as_ref().unwrap_or(inputs.view),
        ..*inputs
    };
    let mut verdicts = Verdicts::unchecked(selection.changed.iter().cloned());
    for key in &selection.changed {
        let is_absent = inputs.view.get(key).is_none() && inputs.past.get(key)?.is_none();
        if is_absent || selection.without_effect.contains(key) {
            verdicts.0.insert(key.clone(), Verdict::Back);
        }
    }
    for key in &plan.left_to_cluster {
        verdicts
            .0
            .insert(key.clone(), Verdict::Kept(LEFT_TO_CONTROLLER));
    }

    let failed = BTreeSet::from_iter(plan.notes.of(&FAILED).map(|note| &note.key));
    let explained = plan.notes.of(&[Class::Kept, Class::LiveState]);
    let explained = BTreeSet::from_iter(explained.map(|note| &note.key));
    let mut comparer = Comparer {
        inputs,
        adoption: Adoption::default(),
    };
    let mut notes = Notes::default();

    for objects in &plan.objects {
        for key in BTreeSet::from_iter(objects.past.keys().chain(objects.live.keys())) {
            let pair = Pair {
                kind: &objects.kind,
                key,
                past: objects.past.get(key).map(AsRef::as_ref),
                current: objects.live.get(key).map(AsRef::as_ref),
            };
            if failed.contains(key) {
                continue;
            }
            if let Some(reason) = comparer.lost_claim(pair)? {
                notes.add(key, reason);
                continue;
            }
            if explained.contains(key) {
                continue;
            }

            let (found, is_cut) = inputs.reader.noting_cuts(|| comparer.compare(pair))?;
            let verdict = match found {
                Found::Equal => Verdict::Back,
                Found::Differs(reason) if !is_cut || reason.class() == Class::Difference => {
                    notes.add(key, reason);
                    continue;
                }
                // The versions that were not read may have a user's edit.
                Found::Differs(_) | Found::LeftToController if is_cut => {
                    let bound = inputs.reader.bounds().versions;
                    Verdict::Unchecked(Unchecked::ComparisonCut { bound })
                }
                Found::Differs(_) | Found::LeftToController => Verdict::Kept(LEFT_TO_CONTROLLER),
            };
            verdicts.0.insert(key.clone(), verdict);
        }
    }
    Ok(Comparison { verdicts, notes })
}

struct Comparer<'a> {
    inputs: &'a Inputs<'a>,
    adoption: Adoption,
}

impl Comparer<'_> {
    fn compare(&mut self, pair: Pair) -> Read<Found> {
        let inputs = self.inputs;
        let difference = match (pair.past, pair.current) {
            (None, None) => return Ok(Found::Equal),
            (Some(past), Some(current)) => return self.compare_fields(pair, past, current),
            (Some(past), None) => {
                if inputs.is_left_to_controller(pair.kind, &past.to_value()) {
                    return Ok(Found::LeftToController);
                }
                Difference::Missing
            }
            (None, Some(current)) => {
                let value = current.to_value();
                if inputs.is_in_terminating_namespace(pair.key)
                    || inputs.is_left_to_controller(pair.kind, &value)
                    || self.adoption.awaits(inputs, pair.key, &value)?
                {
                    return Ok(Found::LeftToController);
                }
                if current.is_terminating() {
                    Difference::StillTerminating
                } else {
                    Difference::Newer
                }
            }
        };
        self.differs(pair, difference)
    }

    fn compare_fields(&self, pair: Pair, past: &Object, current: &Object) -> Read<Found> {
        let inputs = self.inputs;
        if past.body() == current.body() {
            return Ok(Found::Equal);
        }

        let was = inputs.shown(past);
        let is_managed = inputs.is_left_to_controller(pair.kind, &was);
        let now = comparable(pair.kind, inputs.shown(current));
        let diff = full_diff(&comparable(pair.kind, was), &now);
        if diff.is_empty() {
            return Ok(Found::Equal);
        }
        let paths = diff::paths(&diff);
        if !is_managed {
            return self.differs(pair, Difference::Fields { paths });
        }

        // What a controller does to its own objects follows from their owner.
        let mut later = inputs.reader.up_to(current, inputs.since)?;
        later.retain(|version| !version.is_restore());
        let editors = editors(&later);
        if editors.is_empty() {
            return Ok(Found::LeftToController);
        }
        self.differs(pair, Difference::EditedFields { paths, editors })
    }

    fn differs(&self, pair: Pair, difference: Difference) -> Read<Found> {
        Ok(Found::Differs(Reason::Differs {
            difference,
            is_assigned: self.is_assigned(pair)?,
        }))
    }

    /// Whether a difference follows from a rule: it is assigned or live state, a deletion under way, or a controller's or operator's work.
    fn is_assigned(&self, pair: Pair) -> Read<bool> {
        let inputs = self.inputs;
        let Pair { kind, key, .. } = pair;
        let Some(current) = pair.current else {
            return Ok(false);
        };
        let Some(past) = pair.past else {
            let is_permanent = kind.strategy.restore().is_permanent(&key.name);
            return Ok(current.is_terminating() || is_permanent || self.is_made_by_cluster(key)?);
        };

        let was = inputs.shown(past);
        let now = inputs.shown(current);
        let owners = items(&now["metadata"]["ownerReferences"]).to_vec();
        let mut reached = rolled_back(kind, &was, &now, owners);
        inputs.table.keep_fields(key, &now, &mut reached);
        if desired_state(&reached) == desired_state(&now) {
            return Ok(true);
        }

        let is_written = inputs.restored.contains_key(key);
        if is_written && inputs.request.dry_run {
            return Ok(true);
        }
        if !is_written && kind.definition.is_some() && !inputs.is_left_to_controller(kind, &was) {
            return Ok(was["apiVersion"] != now["apiVersion"]);
        }

        for version in self.later_versions(key) {
            let version = version?;
            if is_written && version.is_restore() {
                break;
            }
            if version.is_edit()
                && version.record.uid == current.uid()
                && (owners::controller(&now).is_none()
                    || inputs.programs.author(&version)?.is_none())
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the last creation since the moment was a built-in controller's.
    fn is_made_by_cluster(&self, key: &Key) -> Read<bool> {
        for version in self.later_versions(key) {
            let version = version?;
            if version.record.before == 0 {
                return Ok(version.user().is_none());
            }
        }
        Ok(false)
    }

    fn later_versions<'s>(&'s self, key: &'s Key) -> impl Iterator<Item = Read<Version>> + 's {
        self.inputs.reader.changes(key, self.inputs.since, u64::MAX)
    }

    fn lost_claim(&self, pair: Pair) -> Read<Option<Reason>> {
        let versions = pair.past.zip(pair.current);
        let Some((past, current)) = versions.filter(|_| pair.key.resource == CLAIMS) else {
            return Ok(None);
        };

        // The data of an ephemeral volume goes with its pod.
        let was = past.to_value();
        if self.inputs.is_left_to_controller(pair.kind, &was) {
            return Ok(None);
        }
        lost_data(self.inputs, pair.key, &was, &current.to_value())
    }
}

/// The desired state, without what ties an object to its uid or its node.
fn comparable(kind: &Kind, object: Value) -> Value {
    let owners = items(&object["metadata"]["ownerReferences"]).iter();
    let mut owners =
        Vec::from_iter(owners.map(|owner| json!({"kind": owner["kind"], "name": owner["name"]})));
    owners.sort_by_cached_key(Value::to_string);
    desired_state(&recreated(kind, object, owners))
}
