//! Whether the volume of a past claim still has its data.

use eventstore::{Key, Object};
use serde_json::Value;
use types::local_volume::{LocalVolume, State};

use crate::inputs::Inputs;
use crate::reason::{Reason, VolumeFault, VolumeProblem};
use crate::step::Action;
use crate::volumes::{CLAIMS, claim_of, volume_of};

/// Why the volume to which the past claim `was` was bound does not have its data.
pub fn volume_problem(inputs: &Inputs, key: &Key, was: &Value) -> Option<VolumeProblem> {
    if key.resource != CLAIMS || was["status"]["phase"] != "Bound" {
        return None;
    }
    let volume = volume_of(was)?;

    let fault = match inputs.view.get(&volume) {
        None if inputs.is_unrecorded(&volume) => return None,
        None => VolumeFault::Gone,
        Some(live) => {
            let value = live.to_value();
            let state = LocalVolume::read(&value).map(|local| local.state);
            if claim_of(&value).is_some_and(|other| other != *key) {
                VolumeFault::OfOtherClaim
            } else if matches!(state, Some(State::Missing | State::Deleted))
                || was_erased(inputs, live)
            {
                VolumeFault::DirectoryLost
            } else if live.is_terminating() && value["status"]["phase"] != "Bound" {
                VolumeFault::BeingDeleted
            } else {
                return None;
            }
        }
    };
    Some(VolumeProblem {
        volume: volume.name,
        fault,
    })
}

/// Whether this run has brought back the object of a built-in volume whose directory its node had deleted. The object has its earlier
/// state until that node reports the loss.
fn was_erased(inputs: &Inputs, volume: &Object) -> bool {
    if inputs.restored.get(&volume.key) != Some(&Action::Create) {
        return false;
    }

    let changes = inputs.reader.changes(&volume.key, 0, volume.revision());
    let removal = changes
        .map_while(Result::ok)
        .find(|it| it.record.hash.is_none());
    let last = removal.and_then(|it| inputs.reader.object(&volume.key, it.record.before).ok()?);
    let local = last.and_then(|it| LocalVolume::read(&it.to_value()));
    local.is_some_and(|it| it.state == State::Deleted)
}

/// Why a live claim lacks the data that it had as `was`.
pub fn lost_data(inputs: &Inputs, key: &Key, was: &Value, live: &Value) -> Option<Reason> {
    let then = volume_of(was)?;
    let problem = volume_problem(inputs, key, was);
    match volume_of(live).filter(|now| *now != then) {
        Some(now) => Some(Reason::ClaimOnOtherVolume {
            now: now.name,
            then: then.name,
            problem,
        }),
        None => problem.map(Reason::ClaimLost),
    }
}
