//! The result of a live restore as text. Users' text is escaped, so that an object cannot forge a line.

use protocol::{ChangeType, FieldChange, RestoreItem, RestoreRequest, RestoreResult};
use serde_json::Value;

use super::summary;
use crate::commands::event_text::{changes, key};
use crate::output::escape;

pub fn render(request: &RestoreRequest, answer: &RestoreResult) -> String {
    let items = answer.items.as_deref().unwrap_or_default();
    let moment = match answer.source.is_some() {
        true => format!("revision {} of the backup", answer.at),
        false => format!("revision {}", answer.at),
    };
    let mut lines = vec![escape(&summary::heading(request, answer, &moment))];
    lines.extend(summary::discarded(answer).map(|line| escape(&line)));
    // Before the items, of which there may be thousands.
    for (notes, label) in [
        (&answer.conflicts, "conflict"),
        (&answer.left, "skipped"),
        (&answer.warnings, "warning"),
        (&answer.live_state, "live state"),
        (&answer.differences, "differs"),
    ] {
        lines.extend(
            notes
                .iter()
                .map(|note| escape(&format!("{} {label}: {}", note.key, note.why))),
        );
    }
    lines.extend(items.iter().map(|it| item(it, answer.dry_run)));
    if lines.len() == 1 {
        lines.push(match request.undo {
            Some(_) => "Nothing to undo: no effect of those changes is left.".to_owned(),
            None => format!("Nothing to restore: no changes since {moment}."),
        });
    }
    if answer.only_readable {
        lines.push("Only the kinds of objects that you may list were compared.".to_owned());
    }
    if !answer.revisions.is_empty() {
        let done = match (
            request.undo.is_some(),
            answer.left.is_empty() && answer.conflicts.is_empty() && answer.exit_code != Some(1),
        ) {
            (false, true) => format!("Restored to {moment}"),
            (false, false) => format!("Partly restored to {moment}"),
            (true, true) => "Undone".to_owned(),
            (true, false) => "Partly undone".to_owned(),
        };
        let revisions = Vec::from_iter(answer.revisions.iter().map(u64::to_string)).join(", ");
        lines.push(format!("{done}; written as revision {revisions}."));
        lines.push(escape(&format!(
            "To undo this: {}",
            summary::undo_command(request, answer)
        )));
    } else if answer.dry_run && is_stopped(request, answer) {
        lines.push("Nothing would be written. Add --skip-conflicts to undo the rest.".to_owned());
    }
    lines.extend(advice(answer).iter().map(|line| escape(line)));
    if let Some(code) = answer.exit_code.filter(|_| request.dry_run) {
        lines.push(format!("Without --dry-run, the exit code would be {code}."));
    }
    lines.join("\n") + "\n"
}

/// The open questions with the commands that answer them, and the cures.
pub fn advice(answer: &RestoreResult) -> Vec<String> {
    let questions = answer.questions.iter().flat_map(|it| {
        [
            it.text.clone(),
            format!("  Yes: {}", it.yes.command),
            format!("  No:  {}", it.no.command),
        ]
    });
    let cures = Vec::from_iter(answer.cures.iter().map(|it| it.command.as_str())).join("; ");
    questions
        .chain((!cures.is_empty()).then(|| format!("To bring back the rest: {cures}")))
        .collect()
}

/// The error for skipped objects, or for an undo's conflicts. A dry run only lists them.
pub fn failure(request: &RestoreRequest, answer: &RestoreResult) -> Option<String> {
    let skipped = match answer.left.len() {
        _ if answer.dry_run && (request.dry_run || answer.manifests.is_none()) => return None,
        _ if is_stopped(request, answer) => {
            let written = if answer.revisions.is_empty() {
                "nothing"
            } else {
                "only a part"
            };
            if !answer.cures.is_empty() {
                return Some(format!(
                    "error: the undo conflicts with later changes, so {written} was written"
                ));
            }
            return Some(format!(
                "error: the undo conflicts with later changes, so {written} was written; use --skip-conflicts to undo the rest"
            ));
        }
        0 if answer.exit_code == Some(1) => {
            return Some(
                "error: not everything is as it was; see the warnings and differences".to_owned(),
            );
        }
        0 => return None,
        1 => "1 object was".to_owned(),
        count => format!("{count} objects were"),
    };
    let command = if request.undo.is_some() {
        "undo"
    } else {
        "restore"
    };
    Some(format!(
        "error: the {command} is incomplete: {skipped} skipped"
    ))
}

pub fn is_stopped(request: &RestoreRequest, answer: &RestoreResult) -> bool {
    !answer.conflicts.is_empty()
        && request
            .undo
            .as_ref()
            .is_some_and(|undo| !undo.skip_conflicts)
}

fn item(item: &RestoreItem, is_dry_run: bool) -> String {
    let key = key(&item.key);
    let discards = match item.discards.join(", ").as_str() {
        "" => String::new(),
        users => format!("\n  discards changes by {}", escape(users)),
    };
    let verb = match item.change {
        ChangeType::Created => "recreated",
        ChangeType::Deleted => "deleted",
        _ => "reverted",
    };
    match (is_dry_run, item.change == ChangeType::Updated) {
        (true, _) => format!("{key} would be {verb}{}{discards}", full_diff(item)),
        (false, true) => format!("{key} {verb}: {}", changes(&item.change, &item.diff)),
        (false, false) => format!("{key} {verb}"),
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
    let lines: Vec<String> = item.diff.iter().map(line).collect();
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
        let answer = json!({"at": 120, "dryRun": true, "revisions": [], "left": [{"key": "configmaps/shop/e", "why": "its owner is not there"}], "items": [
            {"key": key("a"), "change": "updated", "diff": [{"path": "data.colour", "from": "blue", "to": "red"}]},
            {"key": key("b"), "change": "updated", "diff": many},
            {"key": key("c"), "change": "created", "diff": [
                {"path": "kind", "from": null, "to": "ConfigMap"}, {"path": "data", "from": null, "to": {"text": long}},
            ]},
            {"key": key("d"), "change": "deleted", "diff": [{"path": "data", "from": {"a": "1"}, "to": null}]},
            {"key": key("f"), "change": "created", "diff": [], "diffLeftOut": true},
        ]});
        let expected = format!(
            "Restore of the whole cluster to revision 120 (dry run): 2 recreated, 2 reverted, 1 deleted, 1 skipped.\n\
             configmaps/shop/e skipped: its owner is not there\n\
             configmaps/shop/a would be reverted: data.colour: blue → red\nconfigmaps/shop/b would be reverted:\n  data.f0: 0 → \
             (none)\n  data.f1: 1 → (none)\n  data.f2: 2 → (none)\n  data.f3: 3 → (none)\n  data.f4: 4 → (none)\nconfigmaps/shop/c \
             would be recreated:\n  + kind: ConfigMap\n  + data: {{\"text\":\"{long}\"}}\nconfigmaps/shop/d would be deleted:\n  - \
             data: {{\"a\":\"1\"}}\nconfigmaps/shop/f would be recreated (diff omitted because of its size: use --dry-run on this \
             object alone to see it)\n"
        );
        assert_eq!(
            render(&RestoreRequest::default(), &message(&answer)),
            expected
        );
    }

    #[test]
    fn summary_and_failure_follow_from_what_was_skipped() {
        let item = json!([{"key": {"resource": "pods", "namespace": "shop", "name": "a"}, "change": "created", "discards": ["ann"]}]);
        let note = json!([{"key": "pods/shop/b", "why": "x\n\u{1b}[2K"}]);
        let (restore, heading) = (
            json!({"namespace": "shop"}),
            "Restore of the namespace shop to revision 120",
        );
        let undo = |skips: bool| json!({"undo": {"revision": 7, "skipConflicts": skips}});
        let (why, discards) = (
            "x\\n\\x1b[2K",
            "It discards later changes by ann (1 object).",
        );
        let end = "to revision 120; written as revision 130.\nTo undo this: reckon undo --id 00000000-0000-0000-0000-000000000000 -n shop";
        let conflict = format!(
            "Undo of revision 7 in the whole cluster: 1 in conflict.\npods/shop/b conflict: {why}"
        );
        // The request, the answer, whether it fails, the text.
        for (request, mut answer, fails, expected) in [
            (
                &restore,
                json!({}),
                false,
                format!(
                    "{heading}: no changes.\nNothing to restore: no changes since revision 120."
                ),
            ),
            (
                &restore,
                json!({"warnings": note}),
                false,
                format!("{heading}: 1 with a warning.\npods/shop/b warning: {why}"),
            ),
            (
                &restore,
                json!({"liveState": note}),
                false,
                format!("{heading}: 1 left as live state.\npods/shop/b live state: {why}"),
            ),
            (
                &restore,
                json!({"differences": note}),
                false,
                format!("{heading}: 1 still different.\npods/shop/b differs: {why}"),
            ),
            (
                &restore,
                json!({"items": item, "revisions": [130]}),
                false,
                format!(
                    "{heading}: 1 recreated.\n{discards}\npods/shop/a recreated\nRestored {end}"
                ),
            ),
            (
                &restore,
                json!({"items": item, "revisions": [130], "left": note}),
                true,
                format!(
                    "{heading}: 1 recreated, 1 skipped.\n{discards}\npods/shop/b skipped: {why}\npods/shop/a recreated\nPartly restored {end}"
                ),
            ),
            (
                &undo(false),
                json!({"conflicts": note}),
                true,
                conflict.clone(),
            ),
            (
                &undo(true),
                json!({"conflicts": note}),
                false,
                conflict.clone(),
            ),
        ] {
            let request = message(request);
            answer["at"] = json!(120);
            assert_eq!(render(&request, &message(&answer)), expected + "\n");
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
