//! What takes back a manager's change: a step in git, or the undo of the person's change that led to it.

use eventstore::Key;
use gitops::{Deviation, Link, Lookup, Manager, Origin, Pause, Work, report};
use past::Version;
use protocol::{GitRepair, UnseenReason};

use super::{Managed, Step};
use crate::scene::Scene;
use crate::walk::MAX_OBJECTS;

/// The undos of one change that a manager has taken back, which are skipped on the way to that change.
const MAX_UNDOS: usize = 8;

pub struct Remedy {
    pub git: Option<GitRepair>,
    pub undo: Undo,
    /// Why the undo may not be enough.
    pub caveat: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Undo {
    /// The manager would take it back at once.
    Futile,
    /// That of the manager's write, as for any other change.
    Usual,
    /// That of this revision, which led to the write.
    Of(u64),
}

/// It has no `-n`, because a manager and its objects are in different namespaces.
pub fn undo_command(revision: u64) -> String {
    format!("reckon undo {revision}")
}

pub fn of(scene: Scene, managed: &Managed) -> Remedy {
    let mut earlier = None;
    for _ in 0..MAX_UNDOS {
        match before_undo(scene, earlier.as_ref().unwrap_or(managed)) {
            Some(found) => earlier = Some(found),
            None => break,
        }
    }
    let managed = earlier.as_ref().unwrap_or(managed);

    if let Some(unknown) = first_unknown(scene, managed) {
        let name = name(unknown);
        let warning = format!("{name} may take an undo back");
        return in_source(unknown, Undo::Usual, Some(warning));
    }

    let top = managed.link.top();
    if let Some(cause) = undoable_cause(top) {
        return Remedy {
            git: None,
            undo: Undo::Of(cause.event.last),
            caveat: needs_sync(scene, managed),
        };
    }
    in_git(scene, managed)
}

/// The revision whose undo returns the data of what a manager has deleted, once the manager wants it again.
pub(super) fn revision_for_data(scene: Scene, managed: &Managed) -> Option<u64> {
    if first_unknown(scene, managed).is_some() {
        return Some(managed.write.event.last);
    }
    match undoable_cause(managed.link.top()) {
        Some(cause) => Some(cause.event.last),
        None => deletion(scene, managed),
    }
}

/// The undo of a manager's creation would delete all its objects, and a changed field that was healed leaves nothing to undo.
fn undoable_cause(top: &Link) -> Option<&Version> {
    match &top.origin {
        Origin::Edit(edit) if edit.record.before > 0 => Some(edit),
        Origin::Deletion(deletion) => Some(deletion),
        Origin::Drift(drift) if !drift.is_alive() && !drift.is_restore() => Some(drift),
        Origin::Edit(_) | Origin::Drift(_) | Origin::Commit | Origin::Unknown => None,
    }
}

/// If the write took back an undo: the manager's write that was undone, whose origin still stands.
fn before_undo(scene: Scene, managed: &Managed) -> Option<Managed> {
    let Origin::Drift(undo) = &managed.link.top().origin else {
        return None;
    };
    if !undo.is_restore() {
        return None;
    }

    let reader = scene.reader;
    let key = &undo.record.key;
    let before = undo.event.first - 1;
    let undone = match reader.deletion(key, before) {
        Some(deletion) => deletion,
        None => reader.changes(key, 0, before).find(Version::is_edit)?,
    };
    Managed::of_write(reader, &undone)
}

/// The nearest manager of the chain of which only the name is known, or that the caller may not read, with its edited input.
fn first_unknown<'a>(scene: Scene, managed: &'a Managed) -> Option<&'a Link> {
    let is_hidden = |it: &Version| !scene.reader.may_see(&it.record.key, it.record.revision);
    managed.link.chain().find(|link| {
        let manager = link.manager.as_ref();
        manager.is_none_or(|it| !scene.reader.may_see(&link.key, it.revision))
            || link.edit_of_input().is_some_and(is_hidden)
    })
}

fn in_source(link: &Link, undo: Undo, warning: Option<String>) -> Remedy {
    let git = GitRepair {
        step: format!("correct the source of {}", name(link)),
        afterwards: None,
        warning,
    };
    Remedy {
        git: Some(git),
        undo,
        caveat: None,
    }
}

fn in_git(scene: Scene, managed: &Managed) -> Remedy {
    // A manager that was being deleted comes back with the undo, so the one above it decides.
    let steps = managed.steps();
    let syncing = steps.iter().find(|it| it.link.work != Work::Deletion);
    let Some(step) = syncing else {
        return Remedy {
            git: None,
            undo: Undo::Usual,
            caveat: None,
        };
    };

    let warning = why_undo_stays(scene, *step).map(|why| format!("{} {why}", name(step.link)));
    let undo = match &warning {
        None => Undo::Futile,
        Some(_) if step.write.event.last == managed.write.event.last => Undo::Usual,
        Some(_) => Undo::Of(step.write.event.last),
    };

    let top = managed.link.top();
    let mut remedy = in_source(top, undo, warning);
    remedy.caveat = lost_hold(scene, &step.link.key);
    if let Some(git) = &mut remedy.git {
        git.afterwards = deletion(scene, managed).map(undo_command);
        if matches!(top.origin, Origin::Commit) {
            git.step = report::git_step(top);
        }
    }
    remedy
}

/// Follows the manager's name. None if it would take the undo of its write back at once.
fn why_undo_stays(scene: Scene, step: Step) -> Option<&'static str> {
    let Some(manager) = present(scene, &step.link.key) else {
        return Some("no longer exists, and may take this back if it is created again");
    };
    if let Some(pause) = pause(scene, &manager) {
        return Some(report::pause(pause));
    }

    let record = &step.write.record;
    let reader = scene.reader;
    let change = reader.retained(&record.key, reader.past.change(record))?;
    let deviation = match &change.before {
        None => Deviation::Missing,
        Some(_) if step.write.is_alive() => Deviation::Changed,
        Some(_) => Deviation::Extra,
    };
    let object = change.before.or(change.after)?.to_value();
    if manager.corrects(&object, deviation) {
        return None;
    }
    Some("would leave an undo, but the cluster then differs from its source")
}

/// The undo of a manager's edit reaches its objects only with a sync.
fn needs_sync(scene: Scene, managed: &Managed) -> Option<String> {
    let link = &managed.link;
    if !matches!(link.origin, Origin::Edit(_)) || !managed.write.is_alive() {
        return None;
    }

    let pause = pause(scene, &present(scene, &link.key)?)?;
    pause.is_hold().then(|| {
        let name = name(link);
        format!("{name} does not sync by itself now, so sync it after the undo")
    })
}

/// For a manager that kubectl has suspended in vain.
fn lost_hold(scene: Scene, key: &Key) -> Option<String> {
    let manager = present(scene, key)?;
    let parent = with_lookup(scene, |lookup| manager.resumed_by(lookup))?;
    Some(report::resumed(key, &parent))
}

fn present(scene: Scene, key: &Key) -> Option<Manager> {
    let object = scene.get(key).filter(|it| !it.stored.is_terminating())?;
    Manager::new(&object.stored)
}

fn pause(scene: Scene, manager: &Manager) -> Option<Pause> {
    with_lookup(scene, |lookup| manager.pause(lookup, scene.time))
}

/// The caller may read the manager, whose state includes its project's sync windows, its source and its parent.
fn with_lookup<T>(scene: Scene, ask: impl FnOnce(Lookup) -> T) -> T {
    let past = scene.reader.past.renewed();
    ask(&|key: &Key| Some(past.object(key, scene.at).ok()??.to_value()))
}

/// A deletion that a sync of the chain made, the topmost first. Its undo brings back all that this sync deleted.
fn deletion(scene: Scene, managed: &Managed) -> Option<u64> {
    let steps = managed.steps();
    let own = steps.iter().rev().find(|it| !it.write.is_alive());
    if let Some(step) = own {
        return Some(step.write.event.last);
    }
    steps.iter().rev().find_map(|it| other_deletion(scene, *it))
}

/// The deletion of another object in the same sync.
fn other_deletion(scene: Scene, step: Step) -> Option<u64> {
    let Work::Sync { start } = step.link.work else {
        return None;
    };
    let reader = scene.reader;
    let listed = reader.retained(&step.link.key, reader.links().listed(step.link))?;

    let has_stayed = |key: &Key| {
        scene.get(key).is_some_and(|it| {
            !it.stored.is_terminating() && it.stored.stamps.created.s() < step.write.event.time.s()
        })
    };
    let keys = listed
        .iter()
        .filter_map(|it| it.key(reader.records.catalog()));
    let mut others = keys.filter(|key| reader.may_see(key, start) && !has_stayed(key));

    let of_sync = |key: Key| {
        let then = scene.earlier(start).get(&key)?;
        let deletion = reader.retained(&key, reader.past.deletion(&then.stored))??;
        let link = Managed::of_write(reader, &deletion)?.link;
        (link.key == step.link.key && link.work == step.link.work).then_some(deletion.event.last)
    };
    let found = others.by_ref().take(MAX_OBJECTS).find_map(of_sync);
    if found.is_none() && others.next().is_some() {
        let what = format!("more objects of {}", step.link.key);
        reader.miss(&UnseenReason::Limit, what);
    }
    found
}

fn name(link: &Link) -> String {
    report::name(link.kind, &link.key)
}
