//! The one place that says how a restore ended. Each selected object is back, kept for a reason, or not back, and only the last gives the
//! exit code 1.

use std::collections::{BTreeMap, BTreeSet};

use eventstore::Key;
use protocol::{RestoreNote, RestoreQuestion, RestoreResult};

use crate::caller::Caller;
use crate::command::Commands;
use crate::step::{Ask, Cure, Note, Obstacle, Plan};

/// Of one result. Each repeats the request twice. The objects of the others are still listed.
const MAX_QUESTIONS: usize = 100;

/// `all` has the notes of the whole run.
pub fn of(mut all: Plan, commands: &Commands, caller: &dyn Caller) -> RestoreResult {
    let shown = |lists: &[&[Note]]| {
        let mut listed = BTreeSet::new();
        let notes = lists.iter().copied().flatten();
        let notes = notes.filter(|it| caller.sees(&it.key) && listed.insert(*it));
        Vec::from_iter(notes.map(Note::describe))
    };
    let is_stopped = all.is_stopped();
    let mut asked = BTreeMap::<Ask, Vec<Note>>::new();
    let mut open_conflicts = Vec::new();
    let held = Vec::from_iter(all.holds.iter().map(|hold| hold.not_back(caller)));
    // A pod that waits for its namesake is in both lists.
    all.terminating
        .retain(|note| held.iter().all(|other| other.key != note.key));
    let mut left = [held, all.terminating, all.skipped, all.waiting].concat();
    for (ask, note) in BTreeSet::from_iter(all.questions) {
        match ask {
            Ask::Object(_, Obstacle::Conflict) => open_conflicts.push(note.clone()),
            Ask::Object(..) | Ask::User(_) => left.push(note.clone()),
        }
        if caller.sees(&note.key) {
            asked.entry(ask).or_default().push(note);
        }
    }
    all.without_data
        .retain(|note| left.iter().all(|other| other.key != note.key));
    left.append(&mut all.without_data);

    let not_back = shown(&[&open_conflicts, &left, &all.lost, &all.differences]);
    let has_failed = is_stopped || !all.lost.is_empty() || !not_back.is_empty();
    let open = BTreeSet::from_iter(&open_conflicts);
    let mut chosen = Vec::from_iter(
        all.conflicts
            .iter()
            .filter(|it| !open.contains(it))
            .cloned(),
    );
    let kept = commands.request.keep.iter().map(Key::from);
    chosen.extend(kept.map(|key| Note::new(&key, "the request keeps it")));
    all.cures.retain(|cure| match cure {
        Cure::Revert(key) | Cure::Keep(key) => has_failed && caller.sees(key),
        Cure::RevertConflicts | Cure::Again => has_failed,
    });
    let questions = asked.iter().take(MAX_QUESTIONS).map(|(ask, notes)| {
        let mut question = question(ask, shown(&[notes]), commands);
        if let Ask::Object(key, Obstacle::Conflict) = ask {
            question.diff = all.conflict_fields.remove(key).unwrap_or_default();
        }
        question
    });
    RestoreResult {
        exit_code: Some(has_failed.into()),
        stopped: Some(is_stopped),
        not_back,
        kept: shown(&[&chosen, &all.kept, &all.live_state, &all.assigned]),
        stale_pods: shown(&[&all.stale_pods]),
        restart: all
            .can_restart
            .then(|| commands.again(|it| it.restart = true)),
        questions: questions.collect(),
        cures: commands.cure(&all.cures).into_iter().collect(),
        left: shown(&[&left]),
        warnings: shown(&[&all.notices, &all.warnings, &all.kept, &all.lost]),
        live_state: shown(&[&all.live_state]),
        differences: shown(&[&all.differences, &all.assigned]),
        conflicts: shown(&[&all.conflicts]),
        ..RestoreResult::default()
    }
}

fn question(ask: &Ask, objects: Vec<RestoreNote>, commands: &Commands) -> RestoreQuestion {
    let (key, obstacle) = match ask {
        Ask::Object(key, obstacle) => (key, *obstacle),
        Ask::User(user) => {
            return RestoreQuestion {
                text: format!(
                    "Revert these changes by {user}? If they record a failover, that sends writes to a former primary."
                ),
                user: Some(user.to_string()),
                objects,
                yes: commands.again(|it| it.revert_users.push(user.to_string())),
                no: commands.again(|it| it.keep_users.push(user.to_string())),
                ..RestoreQuestion::default()
            };
        }
    };
    let claim = format!("{}/{}", key.namespace, key.name);
    let text = match obstacle {
        Obstacle::Conflict => {
            format!("Give {key} its earlier version? That discards the later change.")
        }
        Obstacle::Harm => format!("Give {key} its earlier version, although that does harm?"),
        Obstacle::MissingClaim => format!(
            "Bring the claim {claim} back too? Without it, its user may start on an empty volume."
        ),
        Obstacle::LiveState => format!(
            "Give {key} its earlier version? If it is a lock, that can give a database two primaries."
        ),
        Obstacle::OtherVolume => format!(
            "Stop the pods of the claim {claim}, and give it its earlier volume? The newer volume is kept, but what was written to it is no longer served."
        ),
    };
    RestoreQuestion {
        text,
        claim: (obstacle == Obstacle::OtherVolume).then_some(claim),
        object: Some(key.into()),
        objects,
        yes: commands.again(|it| it.revert.push(key.into())),
        no: commands.again(|it| {
            it.revert.retain(|other| *other != key.into());
            it.keep.push(key.into());
        }),
        ..RestoreQuestion::default()
    }
}
