//! Event (`events.k8s.io/v1`): the core group's Events with other field names and stricter validation. It stores nothing of its own.

use crate::kind::{Alias, Hooks, KindRow, NameRule, Nature, in_group};
use crate::resources::checks::Findings;
use crate::resources::core::event as core;
use crate::resources::metadata;
use schema::{SchemaSet, decode};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{entries, text};
use types::names;

pub static KIND: KindRow = KindRow {
    group: "events.k8s.io",
    kind: "Event",
    plural: "events",
    singular: "event",
    short_names: &["ev"],
    nature: Nature::Observed,
    schema: "io.k8s.api.events.v1.Event",
    alias: Some(|| Alias {
        of: core::KIND.to_kind(),
        from_stored,
        to_stored,
    }),
    columns: core::COLUMNS,
    selectable: &[
        "regarding.kind",
        "regarding.namespace",
        "regarding.name",
        "regarding.uid",
        "regarding.apiVersion",
        "regarding.resourceVersion",
        "regarding.fieldPath",
        "reason",
        "reportingController",
        "type",
    ],
    // An Event of the core group may have any name. `validate` is stricter with a new one.
    name_rule: NameRule::PathSegment,
    put_creates: true,
    hooks: Hooks {
        validate,
        validate_update,
        cells: |event, now_ms| (core::KIND.hooks.cells)(&to_stored(event.clone()), now_ms),
        field: |event, path| {
            Some(text(path.split('.').fold(event, |value, key| &value[key])).to_owned())
        },
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

/// A field's name in the core group, and in this one.
const RENAMED: [(&str, &str); 7] = [
    ("involvedObject", "regarding"),
    ("message", "note"),
    ("reportingComponent", "reportingController"),
    ("source", "deprecatedSource"),
    ("firstTimestamp", "deprecatedFirstTimestamp"),
    ("lastTimestamp", "deprecatedLastTimestamp"),
    ("count", "deprecatedCount"),
];

/// Only the series and the metadata may change. Errors use the core group's names, as in Kubernetes.
const IMMUTABLE: [&str; 12] = [
    "involvedObject",
    "reason",
    "message",
    "source",
    "firstTimestamp",
    "lastTimestamp",
    "count",
    "type",
    "eventTime",
    "action",
    "related",
    "reportingInstance",
];

fn from_stored(event: Value) -> Value {
    converted(event, &KIND, RENAMED)
}

fn to_stored(event: Value) -> Value {
    converted(
        event,
        &core::KIND,
        RENAMED.map(|(stored, own)| (own, stored)),
    )
}

fn converted(mut event: Value, to: &KindRow, renamed: [(&str, &str); 7]) -> Value {
    if let Some(fields) = event.as_object_mut() {
        fields.insert("apiVersion".into(), json!(in_group(to.group, to.version)));
        for (old, new) in renamed {
            if let Some(value) = fields.shift_remove(old) {
                fields.insert(new.into(), value);
            }
        }
    }
    if let Some(schema) = SchemaSet::builtin().get(to.schema) {
        decode::canonicalise(schema, &mut event);
    }
    event
}

fn validate(event: &Value) -> Vec<FieldError> {
    let event = to_stored(event.clone());
    let mut found = core::validate_content(&event, "reportingController");
    if !metadata::is_new(&event) {
        return found.0;
    }
    let name = text(&event["metadata"]["name"]);
    if !name.is_empty() {
        found.all("metadata.name", name, names::subdomain(name));
    }
    validate_series(&event["series"], &mut found);
    if event["eventTime"].is_null() {
        found.required("eventTime", "");
    }
    let severity = text(&event["type"]);
    if !matches!(severity, "Normal" | "Warning") {
        found.invalid("type", "", format!("has invalid value: {severity}"));
    }
    for field in ["firstTimestamp", "lastTimestamp", "count", "source"] {
        let value = &event[field];
        if value.is_string() || value.is_number() || entries(value).next().is_some() {
            found.invalid(field, "", "needs to be unset");
        }
    }
    found.0
}

fn validate_series(series: &Value, found: &mut Findings) {
    if series.is_null() {
        return;
    }
    if series["count"].as_i64().unwrap_or_default() < 2 {
        found.invalid("series.count", "", "should be at least 2");
    }
    if series["lastObservedTime"].is_null() {
        found.required("series.lastObservedTime", "");
    }
}

fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    if old["series"] != new["series"] {
        validate_series(&new["series"], &mut found);
    }
    let controller = "reportingController";
    found.immutable(controller, &old[controller], &new[controller]);
    let (old, new) = (to_stored(old.clone()), to_stored(new.clone()));
    for field in IMMUTABLE {
        found.immutable(field, &old[field], &new[field]);
    }
    found.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Catalog;
    use crate::resources::cases::{Cases, patched};
    use crate::resources::strategy::update;

    fn cases() -> Cases {
        let event = json!({"eventTime": "1970-01-01T00:00:10.000000Z", "type": "Normal", "reason": "R", "action": "A", "note": "hello",
            "reportingController": "a.io/c", "reportingInstance": "i", "regarding": {"kind": "Pod", "namespace": "n", "name": "p"}});
        Cases::new(&KIND, event)
    }

    #[test]
    fn events_are_stored_once_in_the_core_group() {
        let (kind, event) = (cases().kind, cases().created("{}"));
        let stored = kind.to_storage(event.clone()).unwrap();
        assert_eq!(
            [
                &stored["apiVersion"],
                &stored["message"],
                &stored["involvedObject"]["name"]
            ],
            ["v1", "hello", "p"]
        );
        assert_eq!(kind.from_storage(stored), Ok(event.clone()));
        assert_eq!(
            cases().cells(&event),
            "50s|Normal|R|pod/p||a.io/c, i|hello|50s|1|a"
        );
        assert_eq!(kind.strategy.field(&event, "regarding.name").unwrap(), "p");
        let catalog = Catalog::builtin();
        assert_eq!(
            catalog
                .stored()
                .filter(|one| one.resource() == kind.resource())
                .count(),
            1
        );
        assert_eq!(
            catalog
                .by_word("events.events.k8s.io")
                .unwrap()
                .api_version(),
            "v1"
        );
    }

    #[test]
    fn validation_is_stricter_than_in_the_core_group() {
        let cases = cases();
        cases.check_creates(&[
            (
                r#"{"eventTime": null, "type": "Odd"}"#,
                &["eventTime: Required", "type: Invalid"],
            ),
            (
                r#"{"deprecatedCount": 1, "deprecatedSource": {"host": "h"}}"#,
                &["count: Invalid", "source: Invalid"],
            ),
            (
                r#"{"series": {"count": 1}}"#,
                &["series.count: Invalid", "series.lastObservedTime: Required"],
            ),
        ]);
        let old = patched(
            &cases.created("{}"),
            r#"{"metadata": {"creationTimestamp": "1970-01-01T00:00:10Z"}, "deprecatedCount": 3}"#,
        );
        cases.check_updates(update, &old, &[
            (r#"{"series": {"count": 2, "lastObservedTime": "1970-01-01T00:00:11.000000Z"}}"#, &[]),
            (r#"{"note": "other"}"#, &["message: Invalid value: \"other\": field is immutable"]),
        ]);
    }
}
