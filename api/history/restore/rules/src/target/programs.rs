//! Keeps what programs have done since the moment, by replaying their changes on top of it. The same writes can be a failover or a
//! mistake, so the user is asked, unless a controlling owner that has lived throughout makes them its operator's business.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use eventstore::{Key, Object, Text, namespace_of};
use kinds::kind::{Kind, Nature};
use serde_json::Value;

use super::Adjustments;
use super::newer::is_newer;
use crate::inputs::Inputs;
use crate::inputs::{Pair, Pairs};
use crate::notes::Cure;
use crate::reason::{Did, Reason};
use crate::select::cleanup::Cleanup;
use crate::volumes::{CLAIMS, VOLUMES};
use past::Read;
use past::Version;
use past::desired::{desired_state, rolled_back, with_body};
use past::owners::definition_key;
use past::{diff, owners, revert};

/// One object with the programs' changes.
struct Kept {
    object: Option<Arc<Object>>,
    users: BTreeSet<Text>,
    did: Did,
    /// A program created it after somebody else had deleted it, so that deletion is not undone.
    hides_deletion: bool,
}

pub(super) fn keep(
    inputs: &Inputs,
    cleanup: &Cleanup,
    pairs: &Pairs,
    target: &mut Adjustments,
) -> Read<()> {
    let cascade = BTreeSet::from_iter(cleanup.included.iter().map(|it| it.version.record.revision));
    let mut found = BTreeMap::new();
    for (key, pair) in pairs {
        let Some(kind) = inputs
            .catalog
            .by_resource(&key.resource)
            .filter(|_| !target.replacements.contains_key(key) && is_open(inputs, key, pair))
        else {
            continue;
        };
        let reader = inputs.reader;
        let later = || reader.changes(key, inputs.since, u64::MAX).collect();
        let (mut versions, is_cut): (Vec<Version>, _) = reader.noting_cuts(later)?;
        if is_cut {
            let bound = reader.bounds().versions;
            target.replacements.insert(key.clone(), pair.1.clone());
            target.notes.add(key, Reason::TooManyChanges { bound });
            target
                .notes
                .cures
                .extend(pair.0.is_some().then(|| Cure::Revert(key.clone())));
            continue;
        }
        versions.reverse();
        found.extend(
            replay(inputs, kind, pair, &versions, &cascade)?.map(|kept| (key, (kind, kept))),
        );
    }
    let mut lived = BTreeMap::new();
    for (&key, (kind, kept)) in &found {
        let is_deleted = |parent: &Key| {
            is_newer(pairs, parent)
                && !found.contains_key(parent)
                && !target.replacements.contains_key(parent)
                && inputs
                    .view
                    .get(parent)
                    .is_some_and(|it| is_deletable(inputs, it))
        };
        // What was made for a newer owner or namespace goes with it.
        if is_newer(pairs, key)
            && owners::with_ancestors(inputs.catalog, inputs.view, key)
                .iter()
                .any(is_deleted)
        {
            continue;
        }
        let (was, is) = &pairs[key];
        let owner = lasting_owner(inputs, was.as_ref().or(is.as_ref()), &mut lived)?
            .filter(|_| !kept.hides_deletion);
        for user in &kept.users {
            let did = kept.did.clone();
            let reason = match &owner {
                Some(owner) => Reason::OperatorsChange {
                    user: user.clone(),
                    did,
                    owner: owner.clone(),
                },
                None if kind.nature == Nature::Observed && key.resource != "nodes" => {
                    Reason::ReportedBy { user: user.clone() }
                }
                None => inputs.answers.program_change(user, did),
            };
            target.notes.add(key, reason);
        }
        target
            .merged
            .extend((was.is_some() && kept.object.is_some()).then(|| key.clone()));
        target.replacements.insert(key.clone(), kept.object.clone());
    }
    leave_out_contents(inputs, pairs, target);
    Ok(())
}

fn is_deletable(inputs: &Inputs, object: &Object) -> bool {
    object.key.resource != "nodes"
        && !owners::is_left_to_controller(inputs.catalog, &object.key, &object.to_value())
}

/// False if the desired state is the same, or another rule decides.
fn is_open(inputs: &Inputs, key: &Key, (was, is): &Pair) -> bool {
    let is_replaced = was
        .as_ref()
        .zip(is.as_ref())
        .map(|(was, is)| was.uid() != is.uid());
    let has_own_rule = match &*key.resource {
        "nodes" => is.is_some(),
        VOLUMES => is_replaced.is_none(),
        CLAIMS => is_replaced == Some(true),
        _ => false,
    };
    if has_own_rule || inputs.is_named(key) || inputs.caller.masks(key) {
        return false;
    }
    let [was, is] = [was, is].map(|side| side.as_ref().map(|it| it.to_value()));
    let is_exempt = |it: &Value| {
        inputs.table.reason(key, it).is_some()
            || owners::is_left_to_controller(inputs.catalog, key, it)
    };
    was.as_ref().map(desired_state) != is.as_ref().map(desired_state)
        && !was.iter().chain(&is).any(is_exempt)
}

/// `versions` are the later ones, oldest first. None: no program's change is in the way.
fn replay(
    inputs: &Inputs,
    kind: &Kind,
    (was, is): &Pair,
    versions: &[Version],
    cascade: &BTreeSet<u64>,
) -> Read<Option<Kept>> {
    let Inputs {
        reader,
        caller,
        answers,
        ..
    } = *inputs;
    let start = || Kept {
        object: was.clone(),
        users: BTreeSet::new(),
        did: Did::Deleted,
        hides_deletion: false,
    };
    let (mut kept, mut is_alive, mut deleted) = (start(), was.is_some(), None);
    for version in versions {
        let author = inputs
            .programs
            .author(version)?
            .filter(|user| !answers.reverts_user(user, version.record.revision));
        let author = author.filter(|_| {
            !cascade.contains(&version.record.revision) && caller.sees(&version.record.key)
        });
        let was_alive =
            std::mem::replace(&mut is_alive, version.is_alive()) && version.record.before > 0;
        match (was_alive, is_alive, author) {
            (true, false, Some(user)) => {
                deleted = kept.object.take();
                kept.users.insert(user);
            }
            (false, true, None) if was.is_none() => kept = start(),
            (false, true, None) => kept.object = kept.object.or(deleted.take()),
            (false, true, Some(user)) => {
                kept.hides_deletion |= was.is_some() && kept.object.is_some();
                kept.object = reader.change(&version.record)?.after;
                kept.users.insert(user);
            }
            (true, true, Some(user)) if was.is_some() => {
                let change = reader.change(&version.record)?;
                if let Some(object) = &mut kept.object
                    && let [Some(before), Some(after), Some(mut value)] = [
                        change.before.as_ref(),
                        change.after.as_ref(),
                        Some(&*object),
                    ]
                    .map(|it| caller.open(it?))
                    && desired_state(&before) != desired_state(&after)
                {
                    revert::replay(kind, &before, &after, &mut value);
                    *object = Arc::new(with_body(object, &value)?);
                    kept.users.insert(user);
                }
            }
            _ => {}
        }
    }
    match (was, kept.object.clone()) {
        _ if kept.users.is_empty() => Ok(None),
        (None, None) => Ok(None),
        (None, Some(_)) => Ok(Some(Kept {
            object: is.clone(),
            did: Did::Created,
            ..kept
        })),
        // Finished work stays away in any case.
        (Some(was), None) => Ok((!reader.has_completed(kind, was)?).then(|| Kept {
            did: Did::Deleted,
            ..kept
        })),
        (Some(was), Some(replayed)) => {
            changed_fields(inputs, kind, [was, &replayed], is.as_ref(), kept)
        }
    }
}

fn changed_fields(
    inputs: &Inputs,
    kind: &Kind,
    [was, replayed]: [&Arc<Object>; 2],
    is: Option<&Arc<Object>>,
    kept: Kept,
) -> Read<Option<Kept>> {
    let [Some(then), Some(mut value), Some(now)] =
        [was, replayed, is.unwrap_or(replayed)].map(|it| inputs.caller.open(it))
    else {
        return Ok(None);
    };
    revert::keep_reverted(kind, &then, &now, &mut value);
    // Declared and assigned fields stay without a question.
    let [without, with] = [&then, &value].map(|side| {
        let mut result = rolled_back(
            kind,
            side,
            &now,
            types::json::items(&side["metadata"]["ownerReferences"]).to_vec(),
        );
        inputs.table.keep_fields(&was.key, &now, &mut result);
        desired_state(&result)
    });
    let lines = diff::of_kind(Some(kind), &without, &with);
    if lines.is_empty() {
        return Ok(None);
    }

    let paths = diff::paths(&lines);
    let did = if kept.hides_deletion {
        Did::CreatedAgain(paths)
    } else {
        Did::Changed(paths)
    };
    Ok(Some(Kept {
        object: Some(Arc::new(with_body(replayed, &value)?)),
        did,
        ..kept
    }))
}

/// The nearest object up the chain of controlling owners that has existed, and not been terminating, ever since the moment.
fn lasting_owner(
    inputs: &Inputs,
    object: Option<&Arc<Object>>,
    lived: &mut BTreeMap<Key, bool>,
) -> Read<Option<Key>> {
    let mut object = object.cloned();
    for _ in 0..owners::MAX_ANCESTORS {
        let Some(value) = object.map(|it| it.to_value()) else {
            break;
        };
        let Some(owner) =
            owners::controller(&value).and_then(|it| owners::resolve(inputs.catalog, &value, it))
        else {
            break;
        };
        let is_it = |it: &Arc<Object>| it.uid().to_string() == owner.uid && !it.is_terminating();
        let (was, is) = (
            past::retained(inputs.moment.get(&owner.key))?
                .flatten()
                .filter(is_it),
            inputs.view.get(&owner.key).cloned().filter(is_it),
        );
        if was.is_some() && is.is_some() {
            if !lived.contains_key(&owner.key) {
                let later: Vec<Version> = inputs
                    .reader
                    .changes(&owner.key, inputs.since, u64::MAX)
                    .collect::<Read<_>>()?;
                lived.insert(owner.key.clone(), later.iter().all(Version::is_alive));
            }
            return Ok(lived[&owner.key].then_some(owner.key));
        }
        object = is.or(was);
    }
    Ok(None)
}

/// What was in a namespace, or of a definition, that stays deleted.
fn leave_out_contents(inputs: &Inputs, pairs: &Pairs, target: &mut Adjustments) {
    for (key, _) in pairs.iter().filter(|(_, (_, is))| is.is_none()) {
        let mut containers = namespace_of(key).into_iter().chain(
            inputs
                .catalog
                .by_resource(&key.resource)
                .and_then(definition_key),
        );
        if containers.any(|it| target.replacements.get(&it).is_some_and(Option::is_none)) {
            target.replacements.insert(key.clone(), None);
        }
    }
}
