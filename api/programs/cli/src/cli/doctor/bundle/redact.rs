//! Masks credentials in the texts of a bundle: values that are known to be secret, and whatever has the form of a credential.

use std::collections::BTreeSet;

use aho_corasick::{AhoCorasick, MatchKind};
use anyhow::Result;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use regex::Regex;
use serde_json::Value;

pub const MASK: &str = "[redacted]";
/// A shorter value would also match ordinary words and numbers.
const MIN_BYTES: usize = 6;
/// Of a longer line, such as a Helm release, only so many bytes are matched. The rest of its word is masked with them.
const MAX_BYTES: usize = 256;

/// Group 1 of each is masked.
const PATTERNS: [&str; 9] = [
    r"(?s)(-----BEGIN [A-Z0-9 ]*PRIVATE KEY-----(?:.*?-----END [A-Z0-9 ]*PRIVATE KEY-----|.*))",
    r"(AGE-SECRET-KEY-[A-Z0-9-]+)",
    // A URL's user information, whose password may contain @ or /, and its query.
    r#"://([^\s"/@]*:[^\s"]*|[^\s"/]*)@"#,
    r#"://[^\s"?]*\?([^\s"]+)"#,
    // JSON Web Tokens and join tokens, then bootstrap tokens.
    r"([A-Za-z0-9_-]+\.[A-Za-z0-9_-]{16,}\.[A-Za-z0-9_-]{16,})",
    r"(?-u:\b)([a-z0-9]{6}\.[a-z0-9]{16})(?-u:\b)",
    r"(?i)(?:bearer |authorization: *basic |--token )([A-Za-z0-9._~+/=-]{8,})",
    // NAME=VALUE, then NAME: VALUE. An error such as "failed to get the secret: not found" stays.
    r#"(?i)(?:password|passwd|passphrase|secret|token|(?:access|account|api|secret|private)[_-]?key)(?:_id)?\\?"? *= *(\\?"[^"\n]*"|'[^'\n]*'|\S+)"#,
    r#"(?i)(?:password|passwd|passphrase|(?:secret|token|(?:access|api)[_-]?key)\\?")\\?"? *: *(\\?"[^"\n]*"|'[^'\n]*'|\S+)"#,
];

/// Values that are known to be secret, in each form in which a log may quote them.
#[derive(Default)]
pub struct Known(BTreeSet<String>);

impl Known {
    /// Each line counts by itself.
    pub fn add(&mut self, value: &[u8]) {
        let text = String::from_utf8_lossy(value);
        let lines = text.lines().map(str::trim);
        let lines = lines.filter(|line| line.len() >= MIN_BYTES && !line.starts_with("-----"));
        let quoted = |line: &str| {
            let json = Value::from(line).to_string();
            [line.to_owned(), json[1..json.len() - 1].to_owned()]
        };
        let encoded = (value.len() >= MIN_BYTES).then(|| STANDARD.encode(value));
        for mut form in lines.flat_map(quoted).chain(encoded) {
            form.truncate(form.floor_char_boundary(MAX_BYTES));
            self.0.insert(form);
        }
    }

    pub fn add_secret(&mut self, secret: &Value) {
        let is_token = secret["type"] == "kubernetes.io/service-account-token";
        for (key, value) in secret["data"].as_object().into_iter().flatten() {
            if !(is_token && key == "namespace") {
                self.add(
                    &STANDARD
                        .decode(types::json::text(value))
                        .unwrap_or_default(),
                );
            }
        }
    }
}

pub struct Redactor {
    known: AhoCorasick,
    patterns: Vec<Regex>,
}

impl Redactor {
    pub fn new(known: &Known) -> Result<Self> {
        let mut builder = AhoCorasick::builder();
        let patterns = PATTERNS.iter().map(|pattern| Regex::new(pattern));
        Ok(Self {
            known: builder
                .match_kind(MatchKind::LeftmostLongest)
                .build(&known.0)?,
            patterns: patterns.collect::<Result<_, _>>()?,
        })
    }

    /// All matches are found in the original text, because one mask could keep another credential from matching.
    pub fn text(&self, text: &str) -> String {
        let known = self.known.find_iter(text).map(|found| {
            let rest = &text[found.end()..];
            let word = || rest.find(char::is_whitespace).unwrap_or(rest.len());
            let is_cut = found.len() + 4 > MAX_BYTES;
            (found.start(), found.end() + if is_cut { word() } else { 0 })
        });
        let mut ranges = Vec::from_iter(known);
        for pattern in &self.patterns {
            let matches = pattern.captures_iter(text);
            let groups = matches.filter_map(|found| found.get(1));
            ranges.extend(groups.map(|group| (group.start(), group.end())));
        }
        ranges.sort_unstable();
        let (mut masked, mut at) = (String::new(), 0);
        for (start, end) in ranges {
            if start >= at {
                masked += &text[at..start];
                masked += MASK;
            }
            at = end.max(at);
        }
        masked + &text[at..]
    }

    /// Masks within each string, so that the result is still JSON.
    pub fn json(&self, value: &mut Value) {
        match value {
            Value::String(text) => *text = self.text(text),
            Value::Array(items) => items.iter_mut().for_each(|item| self.json(item)),
            Value::Object(fields) => fields.values_mut().for_each(|field| self.json(field)),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_masked_and_other_text_stays() {
        let mut known = Known::default();
        known.add(b"first \"line\"\nshort\n");
        known.add(b"passphrase");
        known.add("x".repeat(300).as_bytes());
        let redactor = Redactor::new(&known).unwrap();
        let long = format!("a {}y b", "x".repeat(300));
        for (text, expected) in [
            (r#"first "line", first \"line\", short"#, "#, #, short"),
            ("Zmlyc3QgImxpbmUiCnNob3J0Cg==", "#"),
            (&long, "a # b"),
            ("s3://ann:p@s/s@host/a b", "s3://#@host/a b"),
            ("https://key@host/a", "https://#@host/a"),
            ("https://host/a?sv=1&sig=2 b", "https://host/a?# b"),
            (
                "a -----BEGIN EC PRIVATE KEY-----\nAA\n-----END EC PRIVATE KEY----- b",
                "a # b",
            ),
            ("a -----BEGIN PRIVATE KEY-----\nAA", "a #"),
            ("AGE-SECRET-KEY-PQ-1ABC b", "# b"),
            ("agent-3f.0123456789abcdef.0123456789abcdef b", "# b"),
            ("passphrase=abc b", "#=# b"),
            ("abc123.0123456789abcdef b", "# b"),
            (
                "Authorization: Bearer abcdefghi b",
                "Authorization: Bearer # b",
            ),
            ("AWS_SECRET_ACCESS_KEY=abc b", "AWS_SECRET_ACCESS_KEY=# b"),
            (r#"password="a b" c"#, "password=# c"),
            (r#"{"token": "a", "b": 1}"#, r#"{"token": #, "b": 1}"#),
            ("failed to get the secret: not found", ""),
            (
                "https://10.0.0.1:6443/readyz failed for ann@example.com",
                "",
            ),
            ("flowschemas.flowcontrol.apiserver.k8s.io", ""),
        ] {
            let expected = if expected.is_empty() { text } else { expected };
            assert_eq!(redactor.text(text), expected.replace('#', MASK));
        }
    }
}
