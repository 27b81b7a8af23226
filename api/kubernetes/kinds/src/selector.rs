//! Field selectors (`fields.Selector` in Kubernetes): parsing, matching and printing. The error messages are Kubernetes' own.

#[cfg(test)]
mod tests;

use crate::kind::Kind;
use std::fmt;
use types::error::StatusError;

/// Terms `field=value` and `field!=value`, all of which must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldSelector {
    pub terms: Vec<FieldTerm>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldTerm {
    pub field: String,
    pub equal: bool,
    pub value: String,
}

impl FieldSelector {
    /// Parses the `fieldSelector` of a request. The error is a 400 with the server's text.
    pub fn parse(text: &str) -> Result<Self, StatusError> {
        let mut parts = split_terms(text);
        parts.sort_unstable();
        let mut terms = Vec::new();
        for part in parts.into_iter().filter(|part| !part.is_empty()) {
            let Some(term) = split_term(part) else {
                return Err(StatusError::bad_request(format!(
                    "invalid selector: '{text}'; can't understand '{part}'"
                )));
            };
            let (field, equal, value) = term;
            let value = unescape(value).map_err(StatusError::bad_request)?;
            terms.push(FieldTerm {
                field: field.to_owned(),
                equal,
                value,
            });
        }
        Ok(Self { terms })
    }

    /// Refuses fields that the kind can't be selected by.
    pub fn check(&self, kind: &Kind) -> Result<(), StatusError> {
        let known = |field: &str| {
            matches!(field, "metadata.name" | "metadata.namespace")
                || kind.selectable().iter().any(|own| own == field)
        };
        match self.terms.iter().find(|term| !known(&term.field)) {
            None => Ok(()),
            Some(term) if kind.selectable().is_empty() && !kind.is_custom() => {
                Err(StatusError::bad_request(format!(
                    "{} is not a known field selector: only \"metadata.name\", \"metadata.namespace\"",
                    encoding::go::go_quote(&term.field)
                )))
            }
            Some(term) => Err(StatusError::bad_request(format!(
                "field label not supported: {}",
                term.field
            ))),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.terms.is_empty()
    }

    /// `value`: the object's value of a field; None counts as empty.
    pub fn matches(&self, value: impl Fn(&str) -> Option<String>) -> bool {
        self.terms
            .iter()
            .all(|term| (value(&term.field).unwrap_or_default() == term.value) == term.equal)
    }

    /// The value that this field must have, if the selector says so: a list by `metadata.name` is a get.
    pub fn exact(&self, field: &str) -> Option<&str> {
        self.terms
            .iter()
            .find(|term| term.equal && term.field == field)
            .map(|term| term.value.as_str())
    }
}

impl fmt::Display for FieldSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let escape = |value: &str| {
            value
                .replace('\\', "\\\\")
                .replace(',', "\\,")
                .replace('=', "\\=")
        };
        let print = |term: &FieldTerm| {
            format!(
                "{}{}{}",
                term.field,
                if term.equal { "=" } else { "!=" },
                escape(&term.value)
            )
        };
        f.write_str(&self.terms.iter().map(print).collect::<Vec<_>>().join(","))
    }
}

fn split_terms(text: &str) -> Vec<&str> {
    let (mut parts, mut start, mut escaped) = (Vec::new(), 0, false);
    for (index, c) in text.char_indices() {
        if escaped {
            escaped = false;
        } else if c == '\\' {
            escaped = true;
        } else if c == ',' {
            parts.push(&text[start..index]);
            start = index + 1;
        }
    }
    parts.push(&text[start..]);
    parts
}

fn split_term(term: &str) -> Option<(&str, bool, &str)> {
    for (index, _) in term.char_indices() {
        let rest = &term[index..];
        for (operator, equal) in [("!=", false), ("==", true), ("=", true)] {
            if let Some(value) = rest.strip_prefix(operator) {
                return Some((&term[..index], equal, value));
            }
        }
    }
    None
}

fn unescape(text: &str) -> Result<String, String> {
    let (mut value, mut escaped) = (String::new(), false);
    for c in text.chars() {
        match (escaped, c) {
            (true, '\\' | ',' | '=') => {
                value.push(c);
                escaped = false;
            }
            (true, c) => {
                return Err(format!(
                    "invalid field selector: invalid escape sequence: \\{c}"
                ));
            }
            (false, '\\') => escaped = true,
            (false, ',' | '=') => {
                return Err(format!(
                    "invalid field selector: unescaped character in value: {}",
                    c as u32
                ));
            }
            (false, c) => value.push(c),
        }
    }
    if escaped {
        Err("invalid field selector: invalid escape sequence: \\".into())
    } else {
        Ok(value)
    }
}
