//! For tests: a valid object of one kind, and tables of changes to it.
//!
//! Objects are written in YAML's flow style, and changes are JSON merge patches. An expected error is `field: part of the message`.

use super::recorded::context;
use super::strategy;
use crate::kind::{Checked, Kind, KindRow};
use crate::testing::patched;
use schema::{decode, defaults};
use serde_json::{Value, json};
use types::json::{items, text};

pub type Rows<'a> = &'a [(&'a str, &'a [&'a str])];

#[derive(Clone)]
pub struct Sample {
    kind: Kind,
    request: Value,
    pub stored: Value,
}

impl Sample {
    #[track_caller]
    pub fn new(row: &KindRow, source: &str) -> Self {
        let mut request = json!({"kind": row.kind, "apiVersion": row.to_kind().api_version(), "metadata": {"name": "a"}});
        if row.namespaced {
            request["metadata"]["namespace"] = json!("default");
        }
        let sample = Self {
            kind: row.to_kind(),
            request,
            stored: Value::Null,
        };
        sample.with(source)
    }

    /// The sample as if it had been created with this change.
    #[track_caller]
    pub fn with(&self, patch: &str) -> Self {
        let request = patched(&self.request, patch);
        let mut stored = self.decoded(request.clone());
        strategy::create(&self.kind, &mut stored, &context()).unwrap();
        stored["metadata"]["creationTimestamp"] = json!("1970-01-01T00:00:00Z");
        Self {
            kind: self.kind.clone(),
            request,
            stored,
        }
    }

    /// The sample after an update that must be accepted.
    #[track_caller]
    pub fn updated(&self, patch: &str) -> Self {
        let mut stored = self.decoded(patched(&self.stored, patch));
        strategy::update(&self.kind, &self.stored, &mut stored, &context()).unwrap();
        Self {
            stored,
            ..self.clone()
        }
    }

    #[track_caller]
    pub fn with_status(&self, patch: &str) -> Self {
        let mut stored = self.decoded(patched(&self.stored, patch));
        strategy::update_status(&self.kind, &self.stored, &mut stored, &context()).unwrap();
        Self {
            stored,
            ..self.clone()
        }
    }

    #[track_caller]
    pub fn check_creates(&self, rows: Rows) {
        for (patch, expected) in rows {
            let mut object = self.decoded(patched(&self.request, patch));
            compare(
                patch,
                strategy::create(&self.kind, &mut object, &context()),
                expected,
            );
        }
    }

    #[track_caller]
    pub fn check_updates(&self, rows: Rows) {
        for (patch, expected) in rows {
            let mut object = self.decoded(patched(&self.stored, patch));
            compare(
                patch,
                strategy::update(&self.kind, &self.stored, &mut object, &context()),
                expected,
            );
        }
    }

    #[track_caller]
    pub fn check_status_updates(&self, rows: Rows) {
        for (patch, expected) in rows {
            let mut object = self.decoded(patched(&self.stored, patch));
            compare(
                patch,
                strategy::update_status(&self.kind, &self.stored, &mut object, &context()),
                expected,
            );
        }
    }

    pub fn warnings(&self) -> Vec<String> {
        self.kind.strategy.warnings(None, &self.stored)
    }

    /// The cells, joined by `|`, five seconds after the creation.
    pub fn row(&self) -> String {
        let cells = self.kind.strategy.cells(&self.stored, 5_000);
        let shown = |cell: &Value| {
            cell.as_str()
                .map_or_else(|| cell.to_string(), str::to_owned)
        };
        cells.iter().map(shown).collect::<Vec<_>>().join("|")
    }

    #[track_caller]
    fn decoded(&self, object: Value) -> Value {
        let converted = decode::convert(self.kind.schema(), object).unwrap();
        assert_eq!(converted.strict, [""; 0]);
        let mut object = converted.value;
        defaults::default(self.kind.schema(), &mut object);
        self.kind.strategy.default(&mut object);
        object
    }
}

#[track_caller]
pub fn compare(what: &str, answer: Checked<Vec<String>>, expected: &[&str]) {
    let details = answer.err().map_or_default(|error| error.details);
    let causes = items(&details["causes"]);
    let matches = |(cause, expected): (&Value, &&str)| {
        let (field, part) = expected.split_once(": ").unwrap();
        cause["field"] == field && text(&cause["message"]).contains(part)
    };
    assert!(
        causes.len() == expected.len() && causes.iter().zip(expected).all(matches),
        "{what}\nexpected {expected:#?}\nfound {details:#}"
    );
}
