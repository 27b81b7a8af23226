//! The types of settings. Each value has one canonical JSON form, so that a flag and a field that mean the same are equal.

use encoding::duration::retention_s;
use encoding::whole_duration::{millis, seconds};
use eventstore::Digest;
use serde_json::{Value, json};

const DAY_S: u64 = 86_400;
const UNITS_S: [(u64, &str); 3] = [(DAY_S, "d"), (3_600, "h"), (60, "m")];

/// Returns the canonical text, or says what it expects.
pub type Parser = fn(&str) -> Result<String, String>;

/// A `name` is that of the value in `--help`.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// A flag without a value.
    Switch,
    Bool,
    Count {
        name: &'static str,
        min: u32,
    },
    Seconds {
        min: u64,
        max: u64,
    },
    Millis {
        min: u64,
        max: u64,
    },
    /// How long data is kept. It needs a unit.
    Age,
    /// An age in whole days, or 0 for no limit.
    Days,
    Text {
        name: &'static str,
        parse: Parser,
    },
    /// Its flag separates the items by commas.
    List {
        name: &'static str,
        parse: Parser,
    },
    /// Its flag is repeated for each item.
    Repeated {
        name: &'static str,
        parse: Parser,
    },
    /// A file that each server reads, such as a credential. Only its path is stored.
    HostFile,
    /// A file that each server writes, or `-` for standard output.
    OutputFile,
    /// The flag names a configuration file, and the field has its contents.
    Document,
}

impl Kind {
    pub(crate) const fn is_path(self) -> bool {
        matches!(self, Self::HostFile | Self::OutputFile | Self::Document)
    }

    /// None for a switch.
    pub fn value_name(self) -> Option<&'static str> {
        Some(match self {
            Self::Switch => return None,
            Self::Bool => "BOOL",
            Self::Seconds { .. } | Self::Millis { .. } | Self::Age | Self::Days => "DURATION",
            Self::HostFile | Self::OutputFile | Self::Document => "FILE",
            Self::Count { name, .. }
            | Self::Text { name, .. }
            | Self::List { name, .. }
            | Self::Repeated { name, .. } => name,
        })
    }

    /// The value of a flag's occurrences. That of a document is its path.
    pub fn parse(self, texts: &[String]) -> Result<Value, String> {
        let last = texts.last().map_or("", String::as_str);
        Ok(match self {
            Self::Switch => json!(true),
            Self::Bool => json!(last.parse::<bool>().map_err(|error| error.to_string())?),
            Self::Count { min, .. } => {
                let count = last.parse::<u32>().ok().filter(|count| *count >= min);
                json!(count.ok_or_else(|| format!("expected a whole number of at least {min}"))?)
            }
            Self::Seconds { min, max } => json!(within(seconds(last)?, min, max, show_seconds)?),
            Self::Millis { min, max } => json!(within(millis(last)?, min, max, show_millis)?),
            Self::Age => json!(show_seconds(age_s(last)?)),
            Self::Days => json!(days(last)?),
            Self::Text { parse, .. } => json!(parse(last)?),
            Self::List { parse, .. } => {
                let items = texts.iter().flat_map(|text| text.split(','));
                let items = items.filter(|item| !item.is_empty());
                json!(items.map(parse).collect::<Result<Vec<_>, _>>()?)
            }
            Self::Repeated { parse, .. } => {
                let items = texts.iter().map(|item| parse(item));
                json!(items.collect::<Result<Vec<_>, _>>()?)
            }
            Self::HostFile | Self::OutputFile | Self::Document => json!(last),
        })
    }

    /// The canonical form of a field's value.
    pub fn normalize(self, value: &Value) -> Result<Value, String> {
        let text = |value: &Value| {
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned)
        };
        match (self, value) {
            (Self::Switch, Value::Bool(_)) => Ok(value.clone()),
            (Self::Document, Value::Object(_)) => Ok(without_nulls(value)),
            (Self::Switch, _) => Err("expected true or false".to_owned()),
            (Self::Document, _) => Err("expected the contents of the file as a map".to_owned()),
            (Self::Repeated { .. }, Value::Array(items)) if items.is_empty() => {
                Err("expected at least one item".to_owned())
            }
            (_, Value::Array(items)) => self.parse(&Vec::from_iter(items.iter().map(text))),
            _ => self.parse(&[text(value)]),
        }
    }

    /// The values of the flag's occurrences, as release 0.6 writes them.
    pub fn texts(self, value: &Value) -> Vec<String> {
        let text = types::json::text(value);
        let items = || types::json::items(value).iter().map(types::json::text);
        vec![match self {
            Self::Switch => return Vec::new(),
            Self::Repeated { .. } => return items().map(str::to_owned).collect(),
            Self::List { .. } => Vec::from_iter(items()).join(","),
            Self::Bool | Self::Count { .. } => value.to_string(),
            Self::Seconds { .. } => seconds(text).unwrap_or_default().to_string(),
            Self::Millis { .. } => millis(text).unwrap_or_default().to_string(),
            Self::Age => format!("{}s", seconds(text).unwrap_or_default()),
            Self::Days | Self::Text { .. } | Self::HostFile | Self::OutputFile | Self::Document => {
                text.to_owned()
            }
        }]
    }

    pub(crate) fn schema(self) -> Value {
        match self {
            Self::Switch | Self::Bool => json!({"type": "boolean"}),
            Self::Count { .. } => json!({"type": "integer"}),
            Self::List { .. } | Self::Repeated { .. } => {
                json!({"type": "array", "items": {"type": "string"}})
            }
            Self::Document => {
                json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true, "x-kubernetes-map-type": "atomic"})
            }
            _ => json!({"type": "string"}),
        }
    }
}

/// A value in one line, for messages and for comparisons between servers. A document is named by its digest.
pub(crate) fn shown(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => Vec::from_iter(items.iter().map(shown)).join(","),
        Value::Object(_) => {
            let mut sorted = value.clone();
            sorted.sort_all_objects();
            let digest = Digest::of(&[sorted.to_string().as_bytes()]).to_string();
            format!("contents {digest:.16}")
        }
        _ => value.to_string(),
    }
}

/// kubectl drops a null on its way through an edit, which must not count as a change.
fn without_nulls(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            let present = fields.iter().filter(|(_, value)| !value.is_null());
            Value::from_iter(present.map(|(name, value)| (name.clone(), without_nulls(value))))
        }
        Value::Array(items) => Value::from_iter(items.iter().map(without_nulls)),
        scalar => scalar.clone(),
    }
}

fn within(value: u64, min: u64, max: u64, show: fn(u64) -> String) -> Result<String, String> {
    if value < min {
        return Err(format!("it must be at least {}", show(min)));
    }
    if value > max {
        return Err(format!("it must be at most {}", show(max)));
    }
    Ok(show(value))
}

fn show_seconds(seconds: u64) -> String {
    let fits = |(unit_s, _): &(u64, &str)| seconds > 0 && seconds.is_multiple_of(*unit_s);
    let (unit_s, unit) = UNITS_S.into_iter().find(fits).unwrap_or((1, "s"));
    format!("{}{unit}", seconds / unit_s)
}

fn show_millis(millis: u64) -> String {
    if millis.is_multiple_of(1_000) {
        return show_seconds(millis / 1_000);
    }
    format!("{millis}ms")
}

fn age_s(text: &str) -> Result<u64, String> {
    retention_s(text).map_err(|error| error.to_string())
}

/// 0 needs no unit.
fn days(text: &str) -> Result<String, String> {
    let age_s = if text == "0" { 0 } else { age_s(text)? };
    if !age_s.is_multiple_of(DAY_S) {
        return Err(format!(
            "the duration '{text}' must be a whole number of days, such as 90d or 6mo"
        ));
    }
    Ok(format!("{}d", age_s / DAY_S))
}
