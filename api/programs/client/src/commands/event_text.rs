//! The parts of an event as one line of text each, for the commands that print history. Users' text is escaped.

mod changed_part;

use protocol::{Actor, ActorKind, ChangeType, FieldChange, Key, LogEvent, Mutation, MutatorKind};
use serde_json::Value;

use crate::output::escape;

/// Changed fields shown for one event before the rest are counted: a rollout's status touches a dozen.
const SHOWN_CHANGES: usize = 3;
/// Characters shown of one value.
const SHOWN_VALUE: usize = 40;

/// Fields that change along with others.
const INCIDENTAL: [&str; 3] = [
    "metadata.generation",
    "metadata.annotations[\"deprecated.daemonset.template.generation\"]",
    "metadata.annotations[\"kubectl.kubernetes.io/last-applied-configuration\"]",
];

/// The incidental fields stay only if no other has changed.
pub fn without_incidental(diff: &[FieldChange]) -> Vec<FieldChange> {
    let is_incidental = |line: &FieldChange| INCIDENTAL.contains(&line.path.as_str());
    let keeps_all = diff.iter().all(is_incidental);
    diff.iter()
        .filter(|line| keeps_all || !is_incidental(line))
        .cloned()
        .collect()
}

/// `admin by kubectl`, `admin as bob by kubectl` (admin impersonated bob), `reconciler deployment`, `agent agent-1`.
pub fn actor(actor: &Actor) -> String {
    let name = match actor.impersonator() {
        None | Some("") => actor.name.clone(),
        Some(impersonator) => format!("{impersonator} as {}", actor.name),
    };
    // `kubectl/v1.32.4 (linux/amd64)`: the program comes first.
    let client = actor.client.as_deref().unwrap_or_default();
    let program = client.split(['/', ' ']).next().unwrap_or_default();
    let text = escape(&match (&actor.kind, program) {
        (_, "") if name.is_empty() => "unknown".to_owned(),
        (_, program) if name.is_empty() => format!("unknown user by {program}"),
        (ActorKind::User, "") => name,
        // A controller's account usually has the name of its program.
        (ActorKind::User, program) if name.ends_with(&format!(":{program}")) => name,
        (ActorKind::User, program) => format!("{name} by {program}"),
        (kind, _) => format!("{kind} {name}"),
    });
    match &actor.certainty {
        Some(certainty) if text != "unknown" => format!("{text} ({certainty})"),
        _ => text,
    }
}

pub fn intent(event: &LogEvent) -> String {
    escape(match event.intent_text.as_str() {
        "" => &event.intent,
        text => text,
    })
}

/// The changed object, or the event's effect if it changed none.
pub fn subject(event: &LogEvent, object: Option<&Key>) -> String {
    object.map_or_else(|| escape(&event.happened), key)
}

/// `created`, `deleted`, or the fields that changed.
pub fn changes(change: &ChangeType, diff: &[FieldChange]) -> String {
    if *change != ChangeType::Updated || diff.is_empty() {
        return change.to_string();
    }
    let mut shown: Vec<String> = diff.iter().take(SHOWN_CHANGES).map(field).collect();
    if diff.len() > SHOWN_CHANGES {
        shown.push(format!("and {} more", diff.len() - SHOWN_CHANGES));
    }
    shown.join("; ")
}

/// One text for each webhook or policy that changed the object: `mutated by webhook a.example.com (configuration a): spec.volumes`.
pub fn mutations(mutations: &[Mutation]) -> Vec<String> {
    let line = |mutation: &Mutation| {
        let Mutation { kind, name, .. } = mutation;
        let (label, source) = match kind {
            MutatorKind::Policy => ("binding", &mutation.binding),
            _ => ("configuration", &mutation.configuration),
        };
        let source = source.as_deref().unwrap_or_default();
        let mut paths = mutation.paths.join(", ");
        if let Some(count) = mutation.omitted_paths {
            paths += &format!(" and {count} more");
        }
        escape(&format!(
            "mutated by {kind} {name} ({label} {source}): {paths}"
        ))
    };
    mutations.iter().map(line).collect()
}

/// `spec.replicas: 3 → 10`
pub fn field(change: &FieldChange) -> String {
    let (from, to) = changed_part::of(&change.from, &change.to);
    format!("{}: {from} → {to}", escape(&change.path))
}

/// Like `field`, with both values whole.
pub fn whole_field(change: &FieldChange) -> String {
    escape(&format!(
        "{}: {} → {}",
        change.path,
        changed_part::plain(&change.from),
        changed_part::plain(&change.to)
    ))
}

/// A field's value, shortened if it is long.
pub fn value(value: &Value) -> String {
    changed_part::shorten(&changed_part::plain(value), SHOWN_VALUE)
}

/// `pods/default/web-1`.
pub fn key(key: &Key) -> String {
    let parts = [&*key.resource, &key.namespace, &key.name];
    let parts = parts.into_iter().filter(|part| !part.is_empty());
    escape(&parts.collect::<Vec<_>>().join("/"))
}

/// The whole revisions of a sync's sources, separated by spaces. None if none is known.
pub fn synced_revisions(managed: &protocol::ManagedBy) -> Option<String> {
    let revisions = managed.sources.iter().map(|it| it.revision.as_str());
    let known = Vec::from_iter(revisions.filter(|it| !it.is_empty()));
    (!known.is_empty()).then(|| known.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::message;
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
            (
                json!({"kind": "user", "name": "system:serviceaccount:cd:syncer", "client": "syncer/v2"}),
                "system:serviceaccount:cd:syncer",
            ),
            (json!({"kind": "agent", "name": "node-1"}), "agent node-1"),
        ] {
            assert_eq!(actor(&message(given)), expected);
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
        assert_eq!(mutations(&message::<Vec<_>>(&item["mutations"])), expected);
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
                json!([{"path": "a", "from": "é".repeat(150)}]),
                format!("a: {}… → (none)", "é".repeat(100)),
            ),
            (
                json!(vec![line; 5]),
                "f: (none) → x; ".repeat(3) + "and 2 more",
            ),
        ] {
            let diff: Vec<_> = message(diff);
            assert_eq!(changes(&ChangeType::Updated, &diff), expected);
        }
    }
}
