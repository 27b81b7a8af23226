//! For tests: runs rows of (merge patch, expected errors) through a kind's whole strategy.

use super::recorded::{context, decoded};
use super::strategy;
use crate::kind::{Checked, Context, Kind, KindRow};
use serde_json::{Value, json};
use types::json::{items, text};

/// A JSON merge patch, and the start of each expected `path: message`.
pub type Row<'a> = (&'a str, &'a [&'a str]);
pub type Update = fn(&Kind, &Value, &mut Value, &Context) -> Checked<Vec<String>>;

/// A valid object of one kind, which each row patches.
pub struct Cases {
    pub kind: Kind,
    base: Value,
}

pub fn patched(object: &Value, patch: &str) -> Value {
    let mut object = object.clone();
    json_patch::merge(&mut object, &serde_json::from_str(patch).unwrap());
    object
}

impl Cases {
    pub fn new(row: &KindRow, base: Value) -> Self {
        Self::of(row.to_kind(), base)
    }

    pub fn of(kind: Kind, mut base: Value) -> Self {
        base["kind"] = json!(kind.kind);
        base["apiVersion"] = json!(kind.api_version());
        base["metadata"] = json!({"name": "a", "namespace": "n", "uid": "u"});
        Self { kind, base }
    }

    fn create(&self, patch: &str) -> (Value, Checked<Vec<String>>) {
        let mut object = decoded(&self.kind, patched(&self.base, patch));
        let result = strategy::create(&self.kind, &mut object, &context());
        (object, result)
    }

    #[track_caller]
    pub fn created(&self, patch: &str) -> Value {
        let (object, result) = self.create(patch);
        result.unwrap();
        object
    }

    #[track_caller]
    pub fn warnings(&self, patch: &str) -> Vec<String> {
        self.create(patch).1.unwrap()
    }

    #[track_caller]
    pub fn updated(&self, update: Update, old: &Value, patch: &str) -> Value {
        let mut new = decoded(&self.kind, patched(old, patch));
        update(&self.kind, old, &mut new, &context()).unwrap();
        new
    }

    #[track_caller]
    pub fn check_creates(&self, rows: &[Row]) {
        for row in rows {
            check(row, self.create(row.0).1);
        }
    }

    #[track_caller]
    pub fn check_updates(&self, update: Update, old: &Value, rows: &[Row]) {
        for row in rows {
            let mut new = decoded(&self.kind, patched(old, row.0));
            check(row, update(&self.kind, old, &mut new, &context()));
        }
    }

    /// The cells of an object, joined by `|`.
    pub fn cells(&self, object: &Value) -> String {
        let cells = self.kind.strategy.cells(object, 60_000);
        let shown = |cell: &Value| cell.as_str().map_or(cell.to_string(), str::to_owned);
        Vec::from_iter(cells.iter().map(shown)).join("|")
    }
}

#[track_caller]
fn check((patch, expected): &Row, result: Checked<Vec<String>>) {
    let details = result.err().map_or_default(|error| error.details);
    let shown = |cause: &Value| format!("{}: {}", text(&cause["field"]), text(&cause["message"]));
    let found = Vec::from_iter(items(&details["causes"]).iter().map(shown));
    let starts_alike = found
        .iter()
        .zip(*expected)
        .all(|(found, start)| found.starts_with(start));
    assert!(
        found.len() == expected.len() && starts_alike,
        "{patch}\nfound {found:#?}\nexpected {expected:#?}"
    );
}
