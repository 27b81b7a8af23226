//! Whether the volume of a past claim still has its data.

use eventstore::Key;
use serde_json::Value;
use types::local_volume::{LocalVolume, State};

use crate::inputs::Inputs;
use crate::reason::{Reason, VolumeFault, VolumeProblem};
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
            } else if matches!(state, Some(State::Missing | State::Deleted)) {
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
