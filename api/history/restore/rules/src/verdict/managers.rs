//! What a result says about the managers of Argo CD and Flux: the sentences, the question, and the advice, which puts git first.

use std::collections::{BTreeMap, BTreeSet};

use eventstore::Key;
use gitops::report::{self, revert_step};
use gitops::{Deviation, Pause};
use protocol::{
    RestoreCommand, RestoreNote, RestoreQuestion, RestoreRequest, TakenBack, UndoSelection,
};

use super::Commands;
use crate::caller::Caller;
use crate::notes::{Note, Notes};
use crate::reason::Reason;
use crate::scope::Scope;
use crate::take_back::{BEYOND_GIT, ManagerName, Remedy, TakeBack};

/// Of one result.
const MAX_ADVICE: usize = 100;
/// The objects that one `afterwards` command names. It asks about the others.
const MAX_NAMED: usize = 100;

pub(super) fn taken_back(take_back: &TakeBack, caller: &dyn Caller) -> String {
    let verb = match take_back.deviation {
        Deviation::Changed => "change",
        Deviation::Missing => "create",
        Deviation::Extra => "delete",
    };
    let sentence = format!("{} will {verb} it again", name(&take_back.manager));

    let manager = &take_back.manager.key;
    match &take_back.resumed_by {
        Some(parent) if caller.sees(manager) => {
            format!("{sentence}; {}", report::resumed(manager, parent))
        }
        Some(_) | None => sentence,
    }
}

pub(super) fn not_in_source(
    take_back: &TakeBack,
    pause: Option<Pause>,
    caller: &dyn Caller,
) -> String {
    let manager = name(&take_back.manager);
    let outlook = match pause {
        _ if !caller.sees(&take_back.manager.key) => "may take this back",
        Some(pause) => report::pause(pause),
        None => "leaves it, but its source still differs",
    };
    let step = match earlier_undo(take_back, caller) {
        Some(revision) => format!("undo its edit at revision {revision} too"),
        None => format!("in git, {}", git_step(take_back, caller)),
    };
    format!("{manager} {outlook}; {step}")
}

pub(super) fn absent(manager: &Key) -> String {
    format!(
        "its manager {} ({}) is not in this cluster; if it runs elsewhere or returns, it may take this back",
        manager.name, manager.resource
    )
}

/// `notes` are all of the run. The answer is about the claims and namespaces, and about the managers that would make them again.
pub(super) fn question(
    manager: &ManagerName,
    notes: &Notes,
    objects: Vec<RestoreNote>,
    commands: &Commands,
    caller: &dyn Caller,
) -> RestoreQuestion {
    let mut keys = BTreeSet::new();
    for (note, take_back) in all(notes, caller).filter(|(_, it)| it.manager == *manager) {
        let is_deleted = take_back.deviation == Deviation::Extra;
        if note.question().is_some() || is_deleted && gitops::is_manager(&note.key.resource) {
            keys.insert(&note.key);
        }
    }
    let keys = Vec::from_iter(keys.into_iter().map(protocol::Key::from));

    RestoreQuestion {
        text: format!(
            "Bring these back, although {} will delete them again? Their volumes are retained.",
            name(manager)
        ),
        objects,
        yes: commands.again(|it| {
            it.revert.retain(|key| !keys.contains(key));
            it.revert.extend(keys.clone());
        }),
        no: commands.again(|it| {
            it.revert.retain(|key| !keys.contains(key));
            it.keep.extend(keys.clone());
        }),
        keys,
        ..RestoreQuestion::default()
    }
}

/// One entry for each manager and remedy. All have the same `afterwards`, because that command repeats the whole request.
pub(super) fn advice(notes: &Notes, commands: &Commands, caller: &dyn Caller) -> Vec<TakenBack> {
    let mut remedies = BTreeMap::new();
    for (_, take_back) in all(notes, caller) {
        remedies
            .entry((&take_back.manager, &take_back.remedy))
            .or_insert(take_back);
    }
    let afterwards = afterwards(notes, commands, caller);

    let entry = |take_back: &TakeBack| {
        let manager = (&take_back.manager.key).into();
        match earlier_undo(take_back, caller) {
            // That undo brings back what the manager deleted.
            Some(revision) => TakenBack {
                manager,
                first: Some(undo_command(revision)),
                ..TakenBack::default()
            },
            None => TakenBack {
                manager,
                in_git: Some(git_step(take_back, caller)),
                afterwards: afterwards.clone(),
                ..TakenBack::default()
            },
        }
    };
    remedies.into_values().take(MAX_ADVICE).map(entry).collect()
}

/// None if git can return everything.
fn afterwards(notes: &Notes, commands: &Commands, caller: &dyn Caller) -> Option<RestoreCommand> {
    let deleted = all(notes, caller).filter(|(_, it)| it.deviation == Deviation::Extra);
    let deleted = BTreeSet::from_iter(deleted.map(|(note, _)| &note.key));
    let is_unique = |key: &&&Key| BEYOND_GIT.contains(&&*key.resource);
    deleted.iter().find(is_unique)?;

    Some(commands.again(|request| {
        request
            .revert
            .retain(|key| !deleted.contains(&Key::from(key)));
        let unique = deleted.iter().filter(is_unique).take(MAX_NAMED);
        request
            .revert
            .extend(unique.map(|key| protocol::Key::from(*key)));
    }))
}

/// Those that the caller sees.
fn all<'a>(
    notes: &'a Notes,
    caller: &'a dyn Caller,
) -> impl Iterator<Item = (&'a Note, &'a TakeBack)> {
    notes.iter().filter_map(|note| match &note.reason {
        Reason::TakenBack { take_back, .. } if caller.sees(&note.key) => Some((note, &**take_back)),
        _ => None,
    })
}

/// The revision of the edit of the manager or its input that must be undone, if the caller may know it.
fn earlier_undo(take_back: &TakeBack, caller: &dyn Caller) -> Option<u64> {
    match &take_back.remedy {
        Remedy::Undo {
            manager,
            edited,
            revision,
        } if caller.sees(manager) && caller.sees(edited) => Some(*revision),
        Remedy::Undo { .. } | Remedy::Revert { .. } | Remedy::ChangeSource => None,
    }
}

/// Only a caller who may read the manager learns its repository and revisions.
fn git_step(take_back: &TakeBack, caller: &dyn Caller) -> String {
    match &take_back.remedy {
        Remedy::Revert { manager, sources } if caller.sees(&manager.key) => {
            revert_step(manager.kind, &manager.key, sources)
        }
        Remedy::Revert { .. } | Remedy::Undo { .. } | Remedy::ChangeSource => {
            format!(
                "make the same change in the source of {}, and let it sync",
                name(&take_back.manager)
            )
        }
    }
}

fn undo_command(revision: u64) -> RestoreCommand {
    let request = RestoreRequest {
        undo: Some(UndoSelection {
            revision: Some(revision),
            ..UndoSelection::default()
        }),
        ..RestoreRequest::default()
    };
    Commands::new(&request, &Scope::default(), revision, None).again(|_| {})
}

fn name(manager: &ManagerName) -> String {
    report::name(manager.kind, &manager.key)
}
