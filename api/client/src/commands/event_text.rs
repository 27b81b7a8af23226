//! The parts of an event as one line of text each, for the commands that print history. Users' text is escaped.

use serde_json::Value;

use crate::output::escape;

/// Changed fields shown for one event before the rest are counted: a rollout's status touches a dozen.
const SHOWN_CHANGES: usize = 3;
/// Characters shown of one value.
const SHOWN_VALUE: usize = 40;

/// With milliseconds, so that the time names this event when it is pasted into `--at`.
pub fn time(item: &Value) -> String {
    item["time"].as_str().unwrap_or("-").to_owned()
}

/// `admin by kubectl`, `admin as bob by kubectl` (admin impersonated bob), `reconciler deployment`, `agent agent-1`.
pub fn actor(actor: &Value) -> String {
    let text = |field: &str| actor[field].as_str().unwrap_or_default();
    let name = match text("impersonator") {
        "" => text("name").to_owned(),
        impersonator => format!("{impersonator} as {}", text("name")),
    };
    // `kubectl/v1.32.4 (linux/amd64)`: the program comes first.
    let program = text("client").split(['/', ' ']).next().unwrap_or_default();
    escape(&match (text("kind"), program) {
        ("user", "") => name,
        ("user", program) => format!("{name} by {program}"),
        (kind, _) => format!("{kind} {name}"),
    })
}

pub fn intent(item: &Value) -> String {
    let text = item["intentText"].as_str().or(item["intent"].as_str());
    escape(text.unwrap_or("-"))
}

/// `created`, `deleted`, or the fields that changed.
pub fn changes(item: &Value) -> String {
    let change = item["change"].as_str().unwrap_or("updated");
    let diff = item["diff"].as_array().map_or(&[][..], Vec::as_slice);
    if change != "updated" || diff.is_empty() {
        return change.to_owned();
    }
    let mut shown: Vec<String> = diff.iter().take(SHOWN_CHANGES).map(field).collect();
    if diff.len() > SHOWN_CHANGES {
        shown.push(format!("and {} more", diff.len() - SHOWN_CHANGES));
    }
    shown.join("; ")
}

/// One text for each webhook or policy that changed the object: `mutated by webhook a.example.com (configuration a): spec.volumes`.
pub fn mutations(item: &Value) -> Vec<String> {
    let mutations = item["mutations"].as_array().map_or(&[][..], Vec::as_slice);
    let line = |mutation: &Value| {
        let text = |field: &str| mutation[field].as_str().unwrap_or_default();
        let source = if text("kind") == "policy" {
            "binding"
        } else {
            "configuration"
        };
        let paths = mutation["paths"].as_array().into_iter().flatten();
        let mut paths = Vec::from_iter(paths.filter_map(Value::as_str)).join(", ");
        if let Some(count) = mutation["omittedPaths"].as_u64() {
            paths += &format!(" and {count} more");
        }
        let (kind, name) = (text("kind"), text("name"));
        escape(&format!(
            "mutated by {kind} {name} ({source} {}): {paths}",
            text(source)
        ))
    };
    mutations.iter().map(line).collect()
}

/// `spec.replicas: 3 → 10`
pub fn field(change: &Value) -> String {
    format!(
        "{}: {} → {}",
        escape(change["path"].as_str().unwrap_or("?")),
        value(&change["from"]),
        value(&change["to"])
    )
}

/// A field's value, shortened if it is long.
pub fn value(value: &Value) -> String {
    let text = match value {
        Value::Null => "(none)".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    match text.char_indices().nth(SHOWN_VALUE) {
        Some((end, _)) => escape(&text[..end]) + "…",
        None => escape(&text),
    }
}

/// `pods/default/web-1`. Empty for an event that is about no object.
pub fn key(key: &Value) -> String {
    let parts = ["resource", "namespace", "name"].map(|part| key[part].as_str());
    let parts = parts.into_iter().flatten().filter(|part| !part.is_empty());
    escape(&parts.collect::<Vec<_>>().join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn actors() {
        for (given, expected) in [
            (json!({"kind": "user", "name": "eve"}), "eve"),
            (
                json!({"kind": "user", "name": "bob", "impersonator": "admin", "client": "kubectl/v1.32.4 (linux/amd64)"}),
                "admin as bob by kubectl",
            ),
            (
                json!({"kind": "user", "name": "eve", "client": "a\u{202e}\tb"}),
                r"eve by a\u202e\tb",
            ),
            (json!({"kind": "agent", "name": "node-1"}), "agent node-1"),
        ] {
            assert_eq!(actor(&given), expected);
        }
    }

    #[test]
    fn mutations_name_their_source() {
        let item = json!({"mutations": [
            {"kind": "policy", "name": "p", "binding": "b", "paths": ["a", "b\n"], "omittedPaths": 2},
            {"kind": "webhook", "name": "w.example.com", "configuration": "w", "paths": ["c"]},
        ]});
        let expected = [
            r"mutated by policy p (binding b): a, b\n and 2 more",
            "mutated by webhook w.example.com (configuration w): c",
        ];
        assert_eq!(mutations(&item), expected);
    }

    #[test]
    fn changed_fields_are_escaped_shortened_and_counted() {
        let line = json!({"path": "f", "to": "x"});
        for (diff, expected) in [
            (json!([]), "updated".to_owned()),
            (
                json!([{"path": "a", "from": 3, "to": "\x1b[2K\n"}]),
                r"a: 3 → \x1b[2K\n".to_owned(),
            ),
            (
                json!([{"path": "a", "from": "é".repeat(50)}]),
                format!("a: {}… → (none)", "é".repeat(40)),
            ),
            (
                json!(vec![line; 5]),
                "f: (none) → x; ".repeat(3) + "and 2 more",
            ),
        ] {
            let item = json!({"change": "updated", "diff": diff});
            assert_eq!(changes(&item), expected);
        }
    }
}
