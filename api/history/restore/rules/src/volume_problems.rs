//! Whether the volume of a past claim still has its data.

use eventstore::{Key, Object};
use past::Read;
use serde_json::Value;
use types::local_volume::{LocalVolume, State};

use crate::inputs::Inputs;
use crate::reason::{Reason, VolumeFault, VolumeProblem};
use crate::step::Action;
use crate::volumes::{CLAIMS, claim_of, volume_of};

/// Why the volume to which the past claim `was` was bound does not have its data.
pub fn volume_problem(inputs: &Inputs, key: &Key, was: &Value) -> Read<Option<VolumeProblem>> {
    let is_bound = key.resource == CLAIMS && was["status"]["phase"] == "Bound";
    let Some(volume) = volume_of(was).filter(|_| is_bound) else {
        return Ok(None);
    };

    let fault = match inputs.view.get(&volume) {
        None if inputs.is_unrecorded(&volume) => return Ok(None),
        None => VolumeFault::Gone,
        Some(live) => {
            let value = live.to_value();
            let state = LocalVolume::read(&value).map(|local| local.state);
            if claim_of(&value).is_some_and(|other| other != *key) {
                VolumeFault::OfOtherClaim
            } else if matches!(state, Some(State::Missing | State::Deleted))
                || was_erased(inputs, live)?
            {
                VolumeFault::DirectoryLost
            } else if live.is_terminating() && value["status"]["phase"] != "Bound" {
                VolumeFault::BeingDeleted
            } else {
                return Ok(None);
            }
        }
    };
    Ok(Some(VolumeProblem {
        volume: volume.name,
        fault,
    }))
}

/// Whether this run has brought back the object of a built-in volume whose directory its node had deleted. The object has its earlier
/// state until that node reports the loss. Without the history of its removal, no data is declared lost before that report.
fn was_erased(inputs: &Inputs, volume: &Object) -> Read<bool> {
    if inputs.restored.get(&volume.key) != Some(&Action::Create) {
        return Ok(false);
    }

    for version in inputs.reader.changes(&volume.key, 0, volume.revision()) {
        let record = version?.record;
        if record.hash.is_none() {
            let last = inputs.reader.object(&volume.key, record.before)?;
            let local = last.and_then(|it| LocalVolume::read(&it.to_value()));
            return Ok(local.is_some_and(|it| it.state == State::Deleted));
        }
    }
    Ok(false)
}

/// Why a live claim lacks the data that it had as `was`.
pub fn lost_data(inputs: &Inputs, key: &Key, was: &Value, live: &Value) -> Read<Option<Reason>> {
    let Some(then) = volume_of(was) else {
        return Ok(None);
    };

    let problem = volume_problem(inputs, key, was)?;
    Ok(match volume_of(live).filter(|now| *now != then) {
        Some(now) => Some(Reason::ClaimOnOtherVolume {
            now: now.name,
            then: then.name,
            problem,
        }),
        None => problem.map(Reason::ClaimLost),
    })
}
