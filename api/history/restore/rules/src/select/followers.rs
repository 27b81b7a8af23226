//! Finds the clean-ups of a restore's deleted objects, and adds their cascades to a scope of chosen objects.

use std::collections::BTreeSet;
use std::sync::Arc;

use eventstore::Object;
use kinds::catalog::Catalog;
use past::{Read, namespace_of, retained};

use super::cleanup::{Cleanup, Deleted, MAX_DEPTH};
use super::synced::Synced;
use crate::finalizers;
use crate::inputs::{Context, Inputs};
use crate::scope::Scope;

/// The deleted objects in scope.
#[derive(Default)]
struct Deletions {
    /// Each as it was just before its deletion.
    returning: Vec<Arc<Object>>,
    /// What managers in scope deleted because of the edits that the restore takes back.
    after_edits: Vec<Deleted>,
    /// A program has deleted one, which stays away unless it is found to be part of a clean-up.
    has_deletion_by_program: bool,
}

pub(super) fn find(context: &Context, catalog: &Catalog, scope: &mut Scope) -> Read<Cleanup> {
    let Context {
        reader,
        caller,
        moment,
        ..
    } = *context;
    let mut found = Cleanup::default();
    // Another cluster's objects have no history here.
    if context.since == 0 {
        return Ok(found);
    }

    for _ in 0..MAX_DEPTH {
        let deletions = deletions(&context.inputs(catalog, moment, scope), &found)?;
        let known = found.included.len();
        found = Cleanup::find(
            reader,
            catalog,
            caller,
            &deletions.returning,
            context.answers,
        )?;
        found.included.extend(deletions.after_edits);
        found.retain(&mut |key| caller.sees(key) && caller.may_restore_in(namespace_of(key)));

        // An object whose history was pruned has no version to return to.
        let mut existed = BTreeSet::new();
        for deleted in found.included.iter().chain(&found.others) {
            let key = &deleted.object.key;
            if retained(moment.alive(key))?.flatten().is_some() {
                existed.insert(key.clone());
            }
        }
        found.retain(&mut |key| existed.contains(key));

        if found.included.len() == known || scope.is_whole && !deletions.has_deletion_by_program {
            break;
        }
        if !scope.is_whole {
            let keys = found.included.iter().map(|it| it.object.key.clone());
            scope.keys.extend(keys);
            scope.expand(catalog, moment, context.view)?;
        }
    }
    Ok(found)
}

fn deletions(inputs: &Inputs, known: &Cleanup) -> Read<Deletions> {
    let mut found = Deletions::default();
    let synced = Synced::new(inputs.reader, inputs.catalog);
    for (was, is) in inputs.differing()?.into_values() {
        let Some(was) = was else {
            continue;
        };
        if let Some(is) = &is {
            let writes = synced.after_edits(&was, is, inputs.since)?;
            found
                .after_edits
                .extend(Deleted::all(inputs.reader, writes, &was.key)?);
        }

        let is_same = is.is_some_and(|is| is.uid() == was.uid());
        if is_same && finalizers::foreign(&was).is_empty() {
            continue;
        }
        let Some(deletion) = inputs.reader.deletion(&was)? else {
            continue;
        };

        let program = inputs.programs.author(&deletion)?;
        let stays_away = program
            .is_some_and(|user| !inputs.answers.reverts_user(&user, deletion.record.revision))
            && !inputs.is_named(&was.key)
            && known.included.iter().all(|it| it.object.key != was.key);
        if stays_away {
            found.has_deletion_by_program = true;
            continue;
        }

        let last = inputs
            .reader
            .object(&was.key, deletion.record.revision - 1)?;
        found.returning.push(last.unwrap_or(was));
    }
    Ok(found)
}
