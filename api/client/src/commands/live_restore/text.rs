//! The result of a live restore as text. Users' text is escaped, so that an object cannot forge a line.

use protocol::{ChangeType, FieldChange, RestoreItem, RestoreResult};
use serde_json::Value;

use crate::commands::event_text::{changes, key};
use crate::output::escape;

pub fn render(answer: &RestoreResult) -> String {
    let is_dry_run = answer.dry_run;
    let items = answer.items.as_deref().unwrap_or_default();
    let (left, warnings) = (&answer.left[..], &answer.warnings[..]);
    let mut lines: Vec<String> = items.iter().map(|it| item(it, is_dry_run)).collect();
    for (notes, label) in [(warnings, "warning"), (left, "skipped")] {
        for note in notes {
            lines.push(escape(&format!("{} {label}: {}", note.key, note.why)));
        }
    }
    let at = match answer.source.is_some() {
        true => format!("{} of the backup", answer.at),
        false => answer.at.to_string(),
    };
    if lines.is_empty() {
        lines.push(format!(
            "Nothing to restore: no changes since revision {at}."
        ));
    } else if items.is_empty() && left.is_empty() {
        lines.push("Nothing else to restore.".to_owned());
    } else if !items.is_empty() && !is_dry_run {
        let revisions = answer.revisions.iter().map(u64::to_string);
        let revisions = revisions.collect::<Vec<_>>().join(", ");
        let restored = match left {
            [] => "Restored",
            _ => "Partly restored",
        };
        lines.push(format!(
            "{restored} to revision {at}; written as revision {revisions}."
        ));
    }
    if answer.only_readable {
        lines.push("Only the kinds of objects that you may list were compared.".to_owned());
    }
    lines.join("\n") + "\n"
}

/// The error for a restore that skipped objects. A dry run only lists them.
pub fn failure(answer: &RestoreResult) -> Option<String> {
    let skipped = match answer.left.len() {
        _ if answer.dry_run => return None,
        0 => return None,
        1 => "1 object was".to_owned(),
        count => format!("{count} objects were"),
    };
    Some(format!(
        "error: the restore is incomplete: {skipped} skipped"
    ))
}

fn item(item: &RestoreItem, is_dry_run: bool) -> String {
    let key = key(&item.key);
    let verb = match item.change {
        ChangeType::Created => "recreated",
        ChangeType::Deleted => "deleted",
        _ => "reverted",
    };
    match (is_dry_run, item.change == ChangeType::Updated) {
        (true, _) => format!("{key} would be {verb}{}", full_diff(item)),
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
            "configmaps/shop/a would be reverted: data.colour: blue → red\nconfigmaps/shop/b would be reverted:\n  data.f0: 0 → \
             (none)\n  data.f1: 1 → (none)\n  data.f2: 2 → (none)\n  data.f3: 3 → (none)\n  data.f4: 4 → (none)\nconfigmaps/shop/c \
             would be recreated:\n  + kind: ConfigMap\n  + data: {{\"text\":\"{long}\"}}\nconfigmaps/shop/d would be deleted:\n  - \
             data: {{\"a\":\"1\"}}\nconfigmaps/shop/f would be recreated (diff omitted because of its size: use --dry-run on this \
             object alone to see it)\nconfigmaps/shop/e skipped: its owner is not there\n"
        );
        assert_eq!(render(&message(&answer)), expected);
    }

    #[test]
    fn summary_and_failure_follow_from_what_was_skipped() {
        let item = json!([{"key": {"resource": "pods", "namespace": "shop", "name": "a"}, "change": "created"}]);
        let note = json!([{"key": "pods/shop/b", "why": "x\n\u{1b}[2K"}]);
        let none = json!([]);
        // Items, warnings, skipped, text.
        let rows = [
            (
                &none,
                &none,
                &none,
                "Nothing to restore: no changes since revision 120.\n",
            ),
            (
                &none,
                &note,
                &none,
                "pods/shop/b warning: x\\n\\x1b[2K\nNothing else to restore.\n",
            ),
            (&none, &none, &note, "pods/shop/b skipped: x\\n\\x1b[2K\n"),
            (
                &item,
                &none,
                &none,
                "pods/shop/a recreated\nRestored to revision 120; written as revision 130.\n",
            ),
            (
                &item,
                &none,
                &note,
                "pods/shop/a recreated\npods/shop/b skipped: x\\n\\x1b[2K\nPartly restored to revision 120; written as revision 130.\n",
            ),
        ];
        for (items, warnings, left, expected) in rows {
            let mut answer = json!({"at": 120, "revisions": [130], "items": items, "warnings": warnings, "left": left});
            assert_eq!(render(&message(&answer)), expected, "{answer}");
            assert_eq!(
                failure(&message(&answer)).is_some(),
                *left != none,
                "{answer}"
            );
            answer["dryRun"] = json!(true);
            assert_eq!(failure(&message(&answer)), None, "{answer}");
        }
    }
}
