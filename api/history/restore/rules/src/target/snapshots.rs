//! Names the VolumeSnapshot that can stand in for a claim's lost volume and, with `--from-snapshots`, makes it the claim's source.

use std::sync::Arc;

use eventstore::{Key, Object, Time};
use serde_json::{Value, json};
use types::json::{ensure_map, text};
use types::quantity::Quantity;
use uuid::Uuid;

use super::Adjustments;
use crate::reason::{Notice, Reason, RestoreMoment, Snapshot, Warning};

use crate::inputs::Inputs;
use crate::step::Action;
use crate::volumes::{self, REPLACES_VOLUME, SNAPSHOTS};
use past::Read;
use past::desired::with_body;
use past::owners;

/// `claim` is the past version.
pub(super) fn offer(inputs: &Inputs, claim: &Object, target: &mut Adjustments) -> Read<()> {
    let (key, was) = (&claim.key, claim.to_value());
    let Some(volume) = volumes::volume_of(&was)
        .filter(|it| inputs.view.get(it).is_none() && !inputs.is_unrecorded(it))
    else {
        return Ok(());
    };
    if target.replacements.contains_key(key)
        || owners::is_left_to_controller(inputs.catalog, key, &was)
    {
        return Ok(());
    }
    let moment = match inputs.since {
        0 => None,
        since => inputs.reader.event(since)?.map(|it| it.time),
    };
    let Some((taken, snapshot)) = newest(inputs, claim, moment)? else {
        return Ok(());
    };
    // Such a volume returns with its data.
    if inputs
        .reader
        .newest(&volume, u64::MAX, |it| it.record.hash.is_some())?
        .is_some_and(|it| volumes::is_retained(&it.to_value()))
    {
        return Ok(());
    }
    let name = text(&snapshot["metadata"]["name"]);
    let source = Snapshot {
        name: name.to_owned(),
        taken,
        moment,
    };
    let refilled = inputs.view.get(key).filter(|it| {
        let live = it.to_value();
        !it.is_terminating()
            && live["metadata"]["annotations"][REPLACES_VOLUME] == *volume.name
            && live["spec"]["dataSource"]["name"] == name
    });
    // The snapshot came back together with the claim, which a run does not write twice.
    let has_returned_lost = matches!(
        inputs.restored.get(key),
        Some(Action::Create | Action::Update)
    ) && inputs
        .view
        .get(key)
        .is_some_and(|it| volumes::volume_of(&it.to_value()).as_ref() == Some(&volume));
    let wanted = match refilled {
        Some(live) => {
            let warning = Warning::FilledFromSnapshot {
                snapshot: source,
                volume: volume.name.clone(),
            };
            target.notes.add(key, Reason::Warning(warning));
            live.clone()
        }
        None if inputs.request.from_snapshots && !has_returned_lost => {
            let mut other = claim.clone();
            other.stamps.uid = Uuid::max();
            Arc::new(with_body(&other, &with_source(was, &snapshot))?)
        }
        None => {
            let moment = RestoreMoment {
                revision: inputs.moment.revision(),
                is_of_backup: inputs.is_upload,
            };
            let notice = Notice::SnapshotCouldFill {
                claim: key.clone(),
                snapshot: source,
                moment,
            };
            target.notes.add(key, Reason::Notice(notice));
            return Ok(());
        }
    };
    // The volume's object would be bound to the new claim.
    target
        .replacements
        .extend([(key.clone(), Some(wanted)), (volume, None)]);
    Ok(())
}

/// A snapshot has only its claim's name, so one that is older than the claim is of another.
fn newest(inputs: &Inputs, claim: &Object, moment: Option<Time>) -> Read<Option<(Time, Value)>> {
    let ([snapshots, contents, ..], mut found) = (SNAPSHOTS, Vec::new());
    for object in inputs
        .view
        .list(snapshots, Some(&claim.key.namespace))
        .filter(|it| !it.is_terminating() && inputs.caller.sees(&it.key))
    {
        let snapshot = object.to_value();
        let status = &snapshot["status"];
        let taken = Time::parse(text(&status["creationTime"])).unwrap_or(object.stamps.created);
        let content = Key::new(
            contents,
            "",
            text(&status["boundVolumeSnapshotContentName"]),
        );
        let has_content = inputs.is_unrecorded(&content)
            || inputs
                .view
                .get(&content)
                .is_some_and(|it| !it.is_terminating())
                && inputs.restored.get(&content) != Some(&Action::Create);
        if snapshot["spec"]["source"]["persistentVolumeClaimName"] == *claim.key.name
            && status["readyToUse"] == true
            && has_content
            && taken >= claim.stamps.created
            && moment.is_none_or(|it| taken <= it)
            && inputs
                .moment
                .get(&object.key)?
                .is_some_and(|it| it.uid() == object.uid())
        {
            found.push((taken, snapshot));
        }
    }
    Ok(found.into_iter().max_by_key(|it| it.0))
}

fn with_source(mut claim: Value, snapshot: &Value) -> Value {
    claim["metadata"]["annotations"][REPLACES_VOLUME] = ensure_map(&mut claim["spec"])
        .shift_remove("volumeName")
        .unwrap_or_default();
    claim["status"] = json!({"phase": "Pending"});
    // No volume is provisioned for a claim with a selector.
    ensure_map(&mut claim["spec"]).shift_remove("selector");
    for field in ["dataSource", "dataSourceRef"] {
        claim["spec"][field] = json!({"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": snapshot["metadata"]["name"]});
    }
    let (size, needed) = (
        &mut claim["spec"]["resources"]["requests"]["storage"],
        &snapshot["status"]["restoreSize"],
    );
    if Quantity::parse(text(size)).ok() < Quantity::parse(text(needed)).ok() {
        *size = needed.clone();
    }
    claim
}
