//! Checks the selected objects of an undo or a restore again, by a dry run of the same request.

use protocol::{ChangeType, Key, RestoreItem, RestoreNote, RestoreRequest, RestoreResult};

/// Why the service is not back, whatever its health.
#[derive(Clone, Debug)]
pub enum Obstacle {
    /// Somebody has repeated the change.
    Repeated(Key, Repetition),
    /// The dry run could not compare the object, or would not bring it back.
    Unconfirmed(RestoreNote),
    StalePod(RestoreNote),
    /// The workload had ready pods before the change.
    WithoutPods(Key),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repetition {
    Deleted,
    Created,
    Changed,
}

/// The dry run that selects what `request` did, whose result was `first`.
pub fn request(request: &RestoreRequest, first: &RestoreResult) -> RestoreRequest {
    let mut again = RestoreRequest {
        at: String::new(),
        before: None,
        id: None,
        confirmation: None,
        restart: false,
        dry_run: true,
        ..request.clone()
    };
    let Some(undo) = &mut again.undo else {
        again.at = first.at.to_string();
        return again;
    };

    if undo.since.is_some() && undo.until.is_none() {
        undo.until = Some(first.at.to_string());
    }
    // A new conflict would stop the dry run. Reverted, it shows the present value.
    undo.revert_conflicts = first.conflicts.is_empty();
    undo.skip_conflicts = !undo.revert_conflicts;
    again
}

/// `again` is the result of the dry run.
pub fn obstacles(first: &RestoreResult, again: &RestoreResult) -> Vec<Obstacle> {
    let mut found = Vec::new();
    for item in again.items.iter().flatten() {
        if item.purpose.is_some() {
            found.push(Obstacle::StalePod(RestoreNote {
                key: text_of(&item.key),
                why: "its StatefulSet waits for it; run this command again to replace it"
                    .to_owned(),
            }));
        } else if let Some(repetition) = repetition(first, item) {
            found.push(Obstacle::Repeated(item.key.clone(), repetition));
        }
    }

    let is_new = |note: &&RestoreNote| first.conflicts.iter().all(|it| it.key != note.key);
    let mut unconfirmed = Vec::from_iter(again.unchecked.iter());
    // A restore's scope also has what programs go on changing, which is no failure of the service.
    if again.stopped || !first.undone.is_empty() {
        unconfirmed.extend(&again.not_back);
        unconfirmed.extend(again.conflicts.iter().filter(is_new));
    }
    found.extend(unconfirmed.into_iter().cloned().map(Obstacle::Unconfirmed));
    found.extend(again.stale_pods.iter().cloned().map(Obstacle::StalePod));
    found
}

/// None if the dry run would only discard new work.
fn repetition(first: &RestoreResult, item: &RestoreItem) -> Option<Repetition> {
    // The cancellation of a deletion changes no field.
    let has_diff = item.diff_left_out || !item.diff.is_empty();
    if item.change == ChangeType::Created || (item.change == ChangeType::Updated && !has_diff) {
        return Some(Repetition::Deleted);
    }

    let written = first
        .items
        .iter()
        .flatten()
        .filter(|it| it.purpose.is_none());
    let mut own = written.clone().filter(|it| it.key == item.key).peekable();
    let is_repeated = if own.peek().is_some() {
        own.any(|earlier| has_same_change(earlier, item))
    } else {
        // An earlier run may have brought it back.
        !first.undone.is_empty() || written.count() == 0
    };

    match item.change {
        _ if !is_repeated => None,
        ChangeType::Deleted => Some(Repetition::Created),
        _ => Some(Repetition::Changed),
    }
}

/// Whether both take back the same creation, or the same value of a field.
fn has_same_change(earlier: &RestoreItem, item: &RestoreItem) -> bool {
    if earlier.change != item.change {
        return false;
    }
    if item.change == ChangeType::Deleted || earlier.diff_left_out || item.diff_left_out {
        return true;
    }

    item.diff.iter().any(|line| {
        let mut lines = earlier.diff.iter();
        lines.any(|it| it.path == line.path && it.from == line.from)
    })
}

/// As in a `RestoreNote`.
pub(crate) fn text_of(key: &Key) -> String {
    if key.namespace.is_empty() {
        return format!("{}/{}", key.resource, key.name);
    }
    format!("{}/{}/{}", key.resource, key.namespace, key.name)
}
