//! Keeps the tokens, bindings and subjects that a person has revoked since the moment out of a restore's target, and asks about them.

use std::collections::BTreeSet;
use std::sync::Arc;

use eventstore::{Key, Object};
use past::desired::{desired_state, with_body};
use past::{Read, Replacements, retained};

use super::Adjustments;
use crate::inputs::{Inputs, Pairs};
use crate::reason::Reason;
use crate::revocation::{Question, Revocation, Revoker, remove_subjects};
use crate::revoked::{Evidence, RESOURCES, Search};

/// One object whose earlier version would undo revocations.
struct Withheld {
    key: Key,
    revocations: Vec<Revocation>,
    target: Option<Arc<Object>>,
    /// The target is the earlier version without some subjects, and differs from the present one.
    is_merged: bool,
}

/// It builds on the changes of programs, so call it after those are kept.
pub(super) fn keep(inputs: &Inputs, pairs: &Pairs, target: &mut Adjustments) -> Read<()> {
    if inputs.request.undo.is_some() {
        return Ok(());
    }

    let withheld = find(inputs, pairs, &target.replacements)?;
    let merged = withheld.iter().filter(|it| it.is_merged);
    let in_merged = merged.flat_map(|it| &it.revocations);
    let asked_as_person = BTreeSet::from_iter(in_merged.filter_map(Revocation::user).cloned());

    for object in withheld {
        for revocation in object.revocations {
            let question = match revocation.user() {
                Some(user) if inputs.answers.keeps_user(user) => Question::Answered,
                Some(user) if asked_as_person.contains(user) => Question::AboutPerson,
                Some(_) | None => Question::AboutObject,
            };
            let revocation = Box::new(revocation);
            let reason = Reason::Revoked {
                revocation,
                question,
            };
            target.notes.add(&object.key, reason);
        }

        if object.is_merged {
            target.merged.insert(object.key.clone());
        }
        target.replacements.insert(object.key, object.target);
    }
    Ok(())
}

fn find(inputs: &Inputs, pairs: &Pairs, replacements: &Replacements) -> Read<Vec<Withheld>> {
    let returning = |key: &Key| {
        if !inputs.scope.covers(key) || !inputs.caller.sees(key) {
            return Ok(None);
        }
        match replacements.get(key) {
            Some(replacement) => Ok(replacement.clone()),
            None => Ok(retained(inputs.past.alive(key))?.flatten()),
        }
    };
    let open = |secret: &Arc<Object>| inputs.caller.open(secret);
    let mut search = Search::new(Evidence {
        reader: inputs.reader,
        catalog: inputs.catalog,
        table: inputs.table,
        programs: inputs.programs,
        since: inputs.since,
        open: &open,
        returning: &returning,
    });

    // A Secret that the caller may not read is skipped anyway.
    let is_open = |key: &Key| {
        RESOURCES.contains(&&*key.resource) && !inputs.is_named(key) && !inputs.caller.masks(key)
    };
    let mut withheld = Vec::new();
    for (key, (was, is)) in pairs.iter().filter(|(key, _)| is_open(key)) {
        let Some(earlier) = replacements.get(key).unwrap_or(was) else {
            continue;
        };

        let mut revocations = search.find(earlier, is.as_ref())?;
        revocations.retain(|it| match &it.by {
            Revoker::Person { user, revision } => !inputs.answers.reverts_user(user, *revision),
            Revoker::Unnamed { .. } | Revoker::NotInHistory => true,
        });
        if !revocations.is_empty() {
            withheld.push(withhold(earlier, is.as_ref(), revocations)?);
        }
    }
    Ok(withheld)
}

fn withhold(
    earlier: &Object,
    present: Option<&Arc<Object>>,
    revocations: Vec<Revocation>,
) -> Read<Withheld> {
    let mut withheld = Withheld {
        key: earlier.key.clone(),
        revocations,
        target: present.cloned(),
        is_merged: false,
    };
    if withheld.revocations.iter().any(Revocation::is_whole) {
        return Ok(withheld);
    }

    let mut rest = earlier.to_value();
    remove_subjects(&earlier.key, &mut rest, &withheld.revocations);
    if present.is_none_or(|it| desired_state(&it.to_value()) != desired_state(&rest)) {
        withheld.target = Some(Arc::new(with_body(earlier, &rest)?));
        withheld.is_merged = true;
    }
    Ok(withheld)
}
