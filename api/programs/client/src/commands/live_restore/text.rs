//! The result of a live restore as text. Users' text is escaped, so that an object cannot forge a line.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{
    ChangeType, FieldChange, RestoreItem, RestoreNote, RestorePurpose, RestoreQuestion,
    RestoreRequest, RestoreResult,
};
use serde_json::Value;

use super::summary;
use crate::commands::event_text::{changes, field, key, without_incidental};
use crate::output::escape;

/// The cure, or a repeated run, covers the others.
const MAX_QUESTIONS: usize = 5;
/// The objects that one line of a common reason names.
const MAX_NAMED: usize = 3;

/// `source` is the URL of a mirror's source, if the command has written there.
pub fn render(request: &RestoreRequest, answer: &RestoreResult, source: Option<&str>) -> String {
    let moment = if answer.source.is_some() {
        format!("revision {} of the backup", answer.at)
    } else {
        format!("revision {}", answer.at)
    };
    let mut lines = Vec::from_iter(verdict(request, answer, &moment, source));
    lines.push(escape(&summary::heading(request, answer, &moment)));
    lines.extend(summary::discarded(answer).map(|line| escape(&line)));
    // Before the items, of which there may be thousands.
    lines.extend(remarks(answer));
    lines.extend(
        answer
            .items
            .iter()
            .flatten()
            .map(|it| item(it, answer.dry_run)),
    );
    if answer.only_readable {
        lines.push("Only the kinds of objects that you may list were compared.".to_owned());
    }
    if !answer.revisions.is_empty() {
        lines.push(escape(&format!(
            "To undo this: {}",
            summary::undo_command(request, answer)
        )));
    }
    lines.extend(advice(answer));
    if request.dry_run {
        let code = answer.exit_code;
        lines.push(format!("Without --dry-run, the exit code would be {code}."));
    }
    lines.join("\n") + "\n"
}

/// The first line. A dry run has one only if it would change nothing.
fn verdict(
    request: &RestoreRequest,
    answer: &RestoreResult,
    moment: &str,
    source: Option<&str>,
) -> Option<String> {
    let done = match request.undo {
        Some(_) => "undone".to_owned(),
        None => format!("restored to {moment}"),
    };
    let has_failed = answer.exit_code == 1 || !answer.not_back.is_empty();
    if answer.stopped && answer.dry_run {
        return Some(format!("It would not be {done} without an answer."));
    }
    if answer.items.iter().flatten().next().is_none() {
        return Some(match request.undo {
            _ if has_failed => format!("Not {done}: nothing was written."),
            _ if !answer.kept.is_empty()
                || !answer.stale_pods.is_empty()
                || !answer.unchecked.is_empty() =>
            {
                "Nothing was changed.".to_owned()
            }
            Some(_) => "Nothing to undo: no effect of those changes is left.".to_owned(),
            None => format!("Nothing to restore: no changes since {moment}."),
        });
    }
    let mut items = answer.items.iter().flatten();
    let only_retains = items.all(|it| it.purpose == Some(RestorePurpose::Retain));
    let result = match answer.stale_pods.len() {
        _ if answer.dry_run => return None,
        _ if answer.stopped && only_retains => format!("Not {done}"),
        _ if !answer.taken_back.is_empty() => {
            format!("Not {done}, because a manager will take it back")
        }
        _ if answer.is_complete() => done[..1].to_uppercase() + &done[1..],
        _ if has_failed || !answer.conflicts.is_empty() => format!("Partly {done}"),
        _ if !answer.unchecked.is_empty() => format!("Not known to be {done}"),
        1 => "The objects are back, but 1 pod still carries the change".to_owned(),
        pods => format!("The objects are back, but {pods} pods still carry the change"),
    };
    let revisions = Vec::from_iter(answer.revisions.iter().map(u64::to_string)).join(", ");
    Some(match source {
        Some(url) => escape(&format!("{result}; written to {url}.")),
        None => format!("{result}; written as revision {revisions}."),
    })
}

/// What is not back, or needs attention.
pub fn remarks(answer: &RestoreResult) -> Vec<String> {
    let mut lines = notes(" not back", &answer.not_back);
    lines.extend(grouped(" unchecked", &answer.unchecked));
    lines.extend(notes(" still carries the change", &answer.stale_pods));
    lines.extend(grouped(" warning", &other_warnings(answer)));
    lines.extend(grouped(" kept", &answer.kept));
    let untried = answer.untried.as_ref();
    lines.extend(untried.map(|why| {
        escape(&format!(
            "The result was not tried in a sandbox, because {why}."
        ))
    }));
    lines
}

/// Those that no other list has.
fn other_warnings(answer: &RestoreResult) -> Vec<RestoreNote> {
    let listed = answer
        .not_back
        .iter()
        .chain(&answer.kept)
        .chain(&answer.unchecked);
    let listed = BTreeSet::from_iter(listed.map(|it| (&it.key, &it.why)));

    let mut warnings = answer.warnings.clone();
    warnings.retain(|it| !listed.contains(&(&it.key, &it.why)));
    warnings
}

pub fn notes(label: &str, notes: &[RestoreNote]) -> Vec<String> {
    let line = |note: &RestoreNote| escape(&format!("{}{label}: {}", note.key, note.why));
    notes.iter().map(line).collect()
}

/// Like `notes`, with one line for many objects that have the same reason.
fn grouped(label: &str, all: &[RestoreNote]) -> Vec<String> {
    let mut keys = BTreeMap::<&str, Vec<&str>>::new();
    for note in all {
        keys.entry(&note.why).or_default().push(&note.key);
    }
    let line = |note: &RestoreNote| {
        let subject = match &keys[&*note.why][..] {
            few if few.len() <= MAX_NAMED => note.key.clone(),
            many if many[0] == note.key => format!(
                "{} and {} more",
                many[..MAX_NAMED].join(", "),
                many.len() - MAX_NAMED
            ),
            _ => return None,
        };
        Some(escape(&format!("{subject}{label}: {}", note.why)))
    };
    all.iter().filter_map(line).collect()
}

/// What the answer yes would do to the fields of a conflict.
pub fn conflict_diff(question: &RestoreQuestion) -> impl Iterator<Item = String> {
    question.diff.iter().map(field)
}

/// What must be mended before Argo CD or Flux lets the objects stand, and the command for what git cannot return.
pub fn steps_before(answer: &RestoreResult) -> Vec<String> {
    let mut lines = Vec::new();
    for entry in &answer.taken_back {
        let in_git = entry.in_git.iter().map(|step| format!("In git: {step}"));
        let first = entry.first.iter();
        let first = first.map(|it| format!("To undo the edit that caused it: {}", it.command));
        for line in in_git.chain(first).map(|line| escape(&line)) {
            if !lines.contains(&line) {
                lines.push(line);
            }
        }
    }

    let mut afterwards = answer
        .taken_back
        .iter()
        .filter_map(|it| it.afterwards.as_ref());
    lines.extend(
        afterwards
            .next()
            .map(|it| escape(&format!("Afterwards: {}", it.command))),
    );
    lines
}

/// The open questions with the commands that answer them, and the commands for what is left.
pub fn advice(answer: &RestoreResult) -> Vec<String> {
    let mut lines = steps_before(answer);
    for question in answer.questions.iter().take(MAX_QUESTIONS) {
        lines.push(escape(&question.text));
        lines.extend(conflict_diff(question).map(|line| format!("  {line}")));
        lines.push(escape(&format!("  Yes: {}", question.yes.command)));
        lines.push(escape(&format!("  No:  {}", question.no.command)));
    }
    if let more @ 1.. = answer.questions.len().saturating_sub(MAX_QUESTIONS) {
        lines.push(format!("There are {more} more questions."));
    }
    let cure = answer.cures.first().map(|it| &it.command);
    let is_shown = matches!(&answer.questions[..], [only] if Some(&only.yes.command) == cure);
    for (label, command) in [
        (
            "To restart those pods",
            answer.restart.as_ref().map(|it| &it.command),
        ),
        (
            "To undo the operation before it",
            answer.earlier_operation.as_ref().map(|it| &it.command),
        ),
        ("To bring back the rest", cure.filter(|_| !is_shown)),
    ] {
        lines.extend(command.map(|command| escape(&format!("{label}: {command}"))));
    }
    lines
}

/// The error if something is not back. A dry run only lists it.
pub fn failure(request: &RestoreRequest, answer: &RestoreResult) -> Option<String> {
    if answer.dry_run && (request.dry_run || answer.manifests.is_none()) {
        return None;
    }
    let command = if request.undo.is_some() {
        "undo"
    } else {
        "restore"
    };
    let objects = BTreeSet::from_iter(answer.not_back.iter().map(|it| &it.key));
    let cause = if answer.conflicts.is_empty() {
        "would do harm"
    } else {
        "conflicts with later changes"
    };
    Some(match objects.len() {
        _ if answer.stopped && !answer.unconfirmed.is_empty() => format!(
            "error: the {command} stopped, because its objects keep changing; stop what changes them, or use --yes"
        ),
        _ if answer.stopped => format!("error: the {command} {cause}, and needs an answer"),
        0 if answer.exit_code != 1 => return None,
        0 => format!("error: the {command} is incomplete"),
        1 => format!("error: the {command} is incomplete: 1 object is not back"),
        count => format!("error: the {command} is incomplete: {count} objects are not back"),
    })
}

fn item(item: &RestoreItem, is_dry_run: bool) -> String {
    let key = key(&item.key);
    let discards = match item.discards.join(", ").as_str() {
        "" => String::new(),
        users => format!("\n  discards changes by {}", escape(users)),
    };
    let verb = match (&item.purpose, &item.change) {
        (Some(RestorePurpose::Retain), _) => "retained",
        (Some(RestorePurpose::Restart), _) => "restarted",
        (Some(RestorePurpose::Replace), _) => "replaced",
        (_, ChangeType::Created) => "recreated",
        (_, ChangeType::Deleted) => "deleted",
        _ => "reverted",
    };
    let be = if is_dry_run { "would be " } else { "" };
    match item.change {
        _ if item.purpose.is_some() => format!("{key} {be}{verb}"),
        _ if is_dry_run => format!("{key} {be}{verb}{}{discards}", full_diff(item)),
        ChangeType::Updated => format!(
            "{key} {verb}: {}",
            changes(&item.change, &without_incidental(&item.diff))
        ),
        _ => format!("{key} {verb}"),
    }
}

/// Every field that would change: a single one after the colon, or several below it.
fn full_diff(item: &RestoreItem) -> String {
    if item.diff_left_out {
        return " (diff omitted because of its size: use --dry-run on this object alone to see it)"
            .to_owned();
    }
    let is_update = item.change == ChangeType::Updated;
    let line = |line: &FieldChange| {
        let path = &line.path;
        let value = |value: &Value| value.as_str().map_or(value.to_string(), str::to_owned);
        escape(&match (&line.from, &line.to, is_update) {
            (Value::Null, to, false) => format!("+ {path}: {}", value(to)),
            (from, Value::Null, false) => format!("- {path}: {}", value(from)),
            (Value::Null, to, true) => format!("{path}: (none) → {}", value(to)),
            (from, Value::Null, true) => format!("{path}: {} → (none)", value(from)),
            (from, to, _) => format!("{path}: {} → {}", value(from), value(to)),
        })
    };
    let lines: Vec<String> = without_incidental(&item.diff).iter().map(line).collect();
    match (&lines[..], is_update) {
        ([], _) => String::new(),
        ([one], true) => format!(": {one}"),
        (many, _) => format!(":\n  {}", many.join("\n  ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::message;
    use serde_json::json;

    #[test]
    fn dry_run_lists_every_field() {
        let key = |name: &str| json!({"resource": "configmaps", "namespace": "shop", "name": name});
        let long = "x".repeat(100);
        let many: Vec<Value> = (0..5)
            .map(|n| json!({"path": format!("data.f{n}"), "from": n, "to": null}))
            .collect();
        let answer = json!({"at": 120, "dryRun": true, "revisions": [], "notBack": [{"key": "configmaps/shop/e", "why": "its owner is not there"}], "items": [
            {"key": key("a"), "change": "updated", "diff": [{"path": "data.colour", "from": "blue", "to": "red"}]},
            {"key": key("b"), "change": "updated", "diff": many},
            {"key": key("c"), "change": "created", "diff": [
                {"path": "kind", "from": null, "to": "ConfigMap"}, {"path": "data", "from": null, "to": {"text": long}},
            ]},
            {"key": key("d"), "change": "deleted", "diff": [{"path": "data", "from": {"a": "1"}, "to": null}]},
            {"key": key("f"), "change": "created", "diff": [], "diffLeftOut": true},
        ]});
        let expected = format!(
            "Restore of the whole cluster to revision 120 (dry run): 2 recreated, 2 reverted, 1 deleted, 1 not back.\n\
             configmaps/shop/e not back: its owner is not there\n\
             configmaps/shop/a would be reverted: data.colour: blue → red\nconfigmaps/shop/b would be reverted:\n  data.f0: 0 → \
             (none)\n  data.f1: 1 → (none)\n  data.f2: 2 → (none)\n  data.f3: 3 → (none)\n  data.f4: 4 → (none)\nconfigmaps/shop/c \
             would be recreated:\n  + kind: ConfigMap\n  + data: {{\"text\":\"{long}\"}}\nconfigmaps/shop/d would be deleted:\n  - \
             data: {{\"a\":\"1\"}}\nconfigmaps/shop/f would be recreated (diff omitted because of its size: use --dry-run on this \
             object alone to see it)\n"
        );
        assert_eq!(
            render(&RestoreRequest::default(), &message(&answer), None),
            expected
        );
    }

    #[test]
    fn the_first_line_is_the_result() {
        let item = json!([{"key": {"resource": "pods", "namespace": "shop", "name": "a"}, "change": "created"}]);
        let note = json!([{"key": "pods/shop/b", "why": "x\n\u{1b}[2K"}]);
        let many = Value::from_iter((0..5).map(|it| json!({"key": format!("p{it}"), "why": "w"})));
        let written = |mut more: Value| {
            more["items"] = item.clone();
            more["revisions"] = json!([130]);
            more
        };
        // The answer, whether it fails, the first line, another line.
        for (mut answer, fails, first, other) in [
            (
                json!({}),
                false,
                "Nothing to undo: no effect of those changes is left.",
                "Undo of revision 7: no changes.",
            ),
            (
                written(json!({})),
                false,
                "Undone; written as revision 130.",
                "pods/shop/a recreated",
            ),
            (
                written(json!({"warnings": note})),
                false,
                "Undone; written as revision 130.",
                r"pods/shop/b warning: x\n\x1b[2K",
            ),
            (
                written(json!({"kept": many, "warnings": many})),
                false,
                "Undone; written as revision 130.",
                "p0, p1, p2 and 2 more kept: w",
            ),
            (
                json!({"kept": note}),
                false,
                "Nothing was changed.",
                "Undo of revision 7: 1 kept.",
            ),
            (
                written(json!({"kept": note, "conflicts": note})),
                false,
                "Partly undone; written as revision 130.",
                r"pods/shop/b kept: x\n\x1b[2K",
            ),
            (
                written(json!({"notBack": note, "exitCode": 1})),
                true,
                "Partly undone; written as revision 130.",
                r"pods/shop/b not back: x\n\x1b[2K",
            ),
            (
                written(json!({"stalePods": note, "restart": {"command": "c"}})),
                false,
                "The objects are back, but 1 pod still carries the change; written as revision 130.",
                "To restart those pods: c",
            ),
            (
                json!({"notBack": note, "stopped": true, "exitCode": 1, "cures": [{"command": "c"}]}),
                true,
                "Not undone: nothing was written.",
                "To bring back the rest: c",
            ),
        ] {
            let request = message(json!({"undo": {"revision": 7}}));
            let text = render(&request, &message(&answer), None);
            assert_eq!(text.lines().next(), Some(first), "{text}");
            assert!(text.lines().any(|line| line == other), "{text}");
            assert!(!text.contains("warning: w"), "{text}");
            assert_eq!(
                failure(&request, &message(&answer)).is_some(),
                fails,
                "{answer}"
            );
            answer["dryRun"] = json!(true);
            assert_eq!(failure(&request, &message(&answer)), None, "{answer}");
        }
    }
}
