//! The result's lists, questions and cures, and its exit code: 0 only if all that was selected is back, or is listed as exempt.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{RestoreNote, RestoreQuestion, RestoreResult, RestoreTarget};

use crate::caller::Caller;
use crate::command::Commands;
use crate::step::{Ask, Note, Plan};

/// `all` has the notes of the whole run.
pub fn of(mut all: Plan, commands: &Commands, caller: &dyn Caller) -> RestoreResult {
    let shown = |notes: &[Note]| {
        Vec::from_iter(
            notes
                .iter()
                .filter(|it| caller.sees(&it.key))
                .map(Note::describe),
        )
    };
    let mut asked = BTreeMap::<Ask, Vec<Note>>::new();
    for (ask, note) in BTreeSet::from_iter(all.questions) {
        if caller.sees(&note.key) {
            asked.entry(ask).or_default().push(note);
        }
    }
    let mut left = [all.terminating, all.skipped, all.waiting].concat();
    left.extend(asked.values().flatten().cloned());
    all.without_data
        .retain(|note| left.iter().all(|other| other.key != note.key));
    left.append(&mut all.without_data);
    let left = shown(&left);
    let is_stopped = !all.conflicts.is_empty()
        && commands
            .request
            .undo
            .as_ref()
            .is_some_and(|it| !it.skip_conflicts);
    let has_failed = is_stopped || all.is_incomplete || !left.is_empty();
    all.cures
        .retain(|cure| has_failed && cure.key().is_none_or(|key| caller.sees(key)));
    RestoreResult {
        exit_code: Some(has_failed.into()),
        left,
        warnings: shown(&[all.notices, all.warnings].concat()),
        live_state: shown(&all.live_state),
        differences: shown(&all.differences),
        conflicts: shown(&all.conflicts),
        questions: asked
            .iter()
            .map(|(ask, notes)| question(ask, shown(notes), commands))
            .collect(),
        cures: commands.cures(&all.cures),
        ..RestoreResult::default()
    }
}

fn question(ask: &Ask, objects: Vec<RestoreNote>, commands: &Commands) -> RestoreQuestion {
    match ask {
        Ask::User(user) => RestoreQuestion {
            text: format!(
                "Revert these changes by {user}? If they record a failover, that sends writes to a former primary."
            ),
            user: Some(user.to_string()),
            claim: None,
            objects,
            yes: commands.again(|it| it.revert_users.push(user.to_string())),
            no: commands.again(|it| it.keep_users.push(user.to_string())),
        },
        Ask::Claim(key) => {
            let claim = format!("{}/{}", key.namespace, key.name);
            let target = RestoreTarget {
                resource: key.resource.to_string(),
                name: Some(key.name.to_string()),
            };
            RestoreQuestion {
                text: format!(
                    "Stop the pods of the claim {claim}, and give it its earlier volume? The newer volume is kept, but what was written to it is no longer served."
                ),
                yes: commands.again(|it| it.replace_claims.push(claim.clone())),
                no: commands.again(|it| it.exclude.push(target)),
                user: None,
                claim: Some(claim),
                objects,
            }
        }
    }
}
