//! The first and the last lines of a restore's text: its scope, what it does to how many objects, and the command that undoes it.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{
    ChangeType, RestoreNote, RestoreRequest, RestoreResult, RestoreTarget, UndoSelection,
};

/// Such as `Restore of the namespace shop to revision 120: 2 recreated, 1 deleted.`
pub fn heading(request: &RestoreRequest, answer: &RestoreResult, moment: &str) -> String {
    let what = match &request.undo {
        // A revision or a request names its own objects.
        Some(undo)
            if undo.since.is_none()
                && request.namespace.is_none()
                && request.exclude.is_empty() =>
        {
            format!("Undo of {}", selection(undo))
        }
        Some(undo) => format!("Undo of {} in {}", selection(undo), scope(request)),
        None => format!("Restore of {} to {moment}", scope(request)),
    };
    let changed = |change: ChangeType| {
        answer
            .items
            .iter()
            .flatten()
            .filter(|item| item.change == change && item.purpose.is_none())
            .count()
    };
    let objects = |notes: &[RestoreNote]| BTreeSet::from_iter(notes.iter().map(|it| &it.key)).len();
    let counts = [
        (changed(ChangeType::Created), "recreated"),
        (changed(ChangeType::Updated), "reverted"),
        (changed(ChangeType::Deleted), "deleted"),
        (objects(&answer.not_back), "not back"),
        (objects(&answer.unchecked), "unchecked"),
        (objects(&answer.kept), "kept"),
    ];
    let counts = Vec::from_iter(
        counts
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, label)| format!("{count} {label}")),
    );
    let counts = if counts.is_empty() {
        "no changes".to_owned()
    } else {
        counts.join(", ")
    };
    format!(
        "{what}{}: {counts}.",
        if answer.dry_run { " (dry run)" } else { "" }
    )
}

/// Whose later changes are lost.
pub fn discarded(answer: &RestoreResult) -> Option<String> {
    let mut objects = BTreeMap::<&String, usize>::new();
    for user in answer
        .items
        .iter()
        .flatten()
        .flat_map(|item| &item.discards)
    {
        *objects.entry(user).or_default() += 1;
    }
    let users = objects.iter().map(|(user, count)| {
        format!(
            "{user} ({count} object{})",
            if *count == 1 { "" } else { "s" }
        )
    });
    (!objects.is_empty()).then(|| {
        format!(
            "It discards later changes by {}.",
            Vec::from_iter(users).join(", ")
        )
    })
}

pub fn undo_command(request: &RestoreRequest, answer: &RestoreResult) -> String {
    let mut command = format!("reckon undo --id {}", answer.id);
    // A team is authorized only in its namespace.
    let is_inside = |name: &&String| {
        answer.only_readable
            || answer
                .items
                .iter()
                .flatten()
                .all(|item| *item.key.namespace == ***name)
    };
    if let Some(namespace) = request.namespace.as_ref().filter(is_inside) {
        command += &format!(" -n {namespace}");
    }
    command
}

fn selection(undo: &UndoSelection) -> String {
    let part = |word: &str, text: &Option<String>| {
        text.as_ref()
            .map_or(String::new(), |it| format!(" {word} {it}"))
    };
    let forms = [
        undo.revision.map(|revision| format!("revision {revision}")),
        Some(undo.revisions.iter().map(|it| format!(", {it}")).collect()),
        undo.id.map(|id| format!("request {id}")),
        undo.since.as_ref().map(|since| {
            format!(
                "the changes{} since {since}{}",
                part("of", &undo.user),
                part("until", &undo.until)
            )
        }),
        undo.release
            .as_ref()
            .map(|release| format!("Helm's last operation on {release}")),
    ];
    forms.into_iter().flatten().collect()
}

fn scope(request: &RestoreRequest) -> String {
    let list = |targets: &[RestoreTarget]| {
        let words = targets.iter().map(|it| {
            it.name.as_ref().map_or(it.resource.clone(), |name| {
                format!("{}/{name}", it.resource)
            })
        });
        Vec::from_iter(words).join(", ")
    };
    let mut objects = match (&request.resource, &request.name) {
        (Some(resource), Some(name)) => format!("{resource}/{name}"),
        _ => list(&request.include),
    };
    if let Some(selector) = &request.label_selector {
        objects = format!(
            "{} labelled {selector}",
            if objects.is_empty() {
                "the objects"
            } else {
                &objects
            }
        );
    }
    let mut scope = match (objects.as_str(), &request.namespace) {
        ("", None) => "the whole cluster".to_owned(),
        ("", Some(name)) => format!("the namespace {name}"),
        (_, None) => objects,
        (_, Some(name)) => format!("{objects} in the namespace {name}"),
    };
    if !request.exclude.is_empty() {
        scope += &format!(" (without {})", list(&request.exclude));
    }
    scope
}
