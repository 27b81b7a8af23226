//! The newer objects that a restore must not delete in passing.

use std::collections::BTreeSet;
use std::sync::Arc;

use eventstore::{Key, Object, namespace_of};
use kinds::kind::Nature;
use types::error::StatusError;

use super::Adjustments;
use crate::inputs::Inputs;
use crate::inputs::Pairs;
use crate::reason::{Exemption, Reason};
use past::Read;
use past::Version;
use past::owners;
use past::owners::definition_key;

fn newer(pairs: &Pairs) -> impl Iterator<Item = &Arc<Object>> {
    pairs
        .values()
        .filter(|(was, _)| was.is_none())
        .filter_map(|(_, is)| is.as_ref())
}

pub(super) fn is_newer(pairs: &Pairs, key: &Key) -> bool {
    pairs.get(key).is_some_and(|(was, _)| was.is_none())
}

/// The oldest change after the moment.
fn first_change(inputs: &Inputs, key: &Key) -> Read<Option<Version>> {
    inputs.reader.first_change(key, inputs.since)
}

/// An object that an import or a mirror found after the moment may have existed long before it.
pub(super) fn refuse_baseline(inputs: &Inputs, pairs: &Pairs) -> Read<()> {
    let mut end = None;
    for object in newer(pairs).filter(|_| inputs.request.undo.is_none() && !inputs.is_upload) {
        let Some(found) = first_change(inputs, &object.key)?.filter(Version::is_baseline) else {
            continue;
        };
        // A mirror also lists the objects of a kind that is defined later.
        let definition = inputs
            .catalog
            .by_resource(&object.key.resource)
            .and_then(definition_key);
        let defined = definition
            .map(|key| first_change(inputs, &key))
            .transpose()?
            .flatten();
        if defined.is_none_or(|it| it.is_baseline() || it.record.before > 0) {
            end = end.max(Some(found.event.last));
        }
    }
    end.map_or(Ok(()), |end| Err(StatusError::bad_request(format!("revision {} is before the recording began: an import or a mirror found objects up to revision {end}, and their earlier state is not known", inputs.since))))
}

/// Keeps each newer object whose deletion, or whose cascade, would run another program's finalizer or erase a snapshot.
pub(super) fn keep_irreversible(inputs: &Inputs, pairs: &Pairs, target: &mut Adjustments) {
    let Inputs { catalog, view, .. } = *inputs;
    let is_deleted = |key: &Key| {
        is_newer(pairs, key)
            && view.get(key).is_some_and(|it| {
                catalog
                    .by_resource(&key.resource)
                    .is_some_and(|kind| kind.nature == Nature::Desired)
                    && !owners::is_left_to_controller(catalog, key, &it.to_value())
            })
    };
    let namespaces = BTreeSet::from_iter(newer(pairs).map(|it| it.key.namespace.as_str()));
    let is_near = |it: &&Arc<Object>| {
        !it.key.hidden()
            && !it.is_terminating()
            && (namespaces.contains("") || namespaces.contains(it.key.namespace.as_str()))
    };
    for object in view
        .objects()
        .filter(is_near)
        .filter(|it| inputs.irreversible(it, false).is_some())
    {
        let mut deleted = owners::with_ancestors(catalog, view, &object.key);
        deleted.retain(is_deleted);
        let Some(effect) =
            inputs.irreversible(object, deleted.iter().any(|key| inputs.is_chosen(key)))
        else {
            continue;
        };
        for key in deleted {
            if target
                .replacements
                .insert(key.clone(), view.get(&key).cloned())
                .is_some()
            {
                continue;
            }

            let why = if key == object.key {
                Exemption::Irreversible(effect.clone())
            } else if inputs.caller.sees(&object.key) {
                Exemption::IrreversibleFor(object.key.clone(), effect.clone())
            } else {
                Exemption::IrreversibleForUnseen
            };
            let is_named = inputs.is_named(&key);
            target.notes.add(&key, Reason::Exempt { why, is_named });
        }
    }
}

/// A newer object that stays keeps what it owns, and a namespace what built-in controllers have put into it.
pub(super) fn keep_dependents(
    inputs: &Inputs,
    pairs: &Pairs,
    target: &mut Adjustments,
) -> Read<()> {
    let kept = BTreeSet::from_iter(
        target
            .replacements
            .keys()
            .filter(|key| is_newer(pairs, key))
            .cloned(),
    );
    for object in newer(pairs).filter(|it| !kept.is_empty() && !kept.contains(&it.key)) {
        let is_owned = owners::with_owners(inputs.catalog, inputs.view, &object.key)
            .iter()
            .any(|key| kept.contains(key));
        let is_inside = namespace_of(&object.key).is_some_and(|key| kept.contains(&key));
        if is_owned
            || is_inside && first_change(inputs, &object.key)?.is_some_and(|it| it.user().is_none())
        {
            target
                .replacements
                .insert(object.key.clone(), Some(object.clone()));
        }
    }
    Ok(())
}
