//! Reads JSON text as kube-apiserver's decoder does: the same texts for what is malformed, and repeated keys reported by path.
//!
//! serde_json drops a repeated key silently and says errors in words of its own; both are seen by clients, hence a parser here.
//! Depth, weight and errors are bounded. Use this parser for all JSON that a client wrote,
//! also inside strings: serde_json's depth limit can be bypassed through its raw-value key.

use crate::scan::quote_or_escape;
use crate::weight::{self, Budget};
use serde_json::map::Entry;
use serde_json::{Map, Number, Value};
use std::collections::BTreeMap;
use std::fmt::Write;

/// A document and the paths of keys that came more than once (`data.a`); the last one counts.
#[derive(Debug, PartialEq)]
pub struct Parsed {
    pub value: Value,
    pub duplicates: Vec<String>,
}

/// The deepest nesting of a request body, and of a stored object. Deeper nesting is refused because decoding recurses.
pub const MAX_DEPTH: usize = 500;
/// As many strict errors as Kubernetes gathers.
pub const MAX_STRICT_ERRORS: usize = 100;

/// As much of a path as a strict error shows. Each error below a long key repeats that key.
pub fn reported_path(path: &str) -> &str {
    const MAX_BYTES: usize = 2 << 10;
    &path[..path.floor_char_boundary(MAX_BYTES)]
}

/// The error is Go's text: `invalid character 'n' looking for beginning of object key string`.
pub fn parse(text: &[u8]) -> Result<Parsed, String> {
    if text.len() > weight::MAX / (weight::COLLECTION + weight::ITEM) {
        Budget::default().charge(weight::of_json(text))?;
    }
    let mut reader = Reader::new(text);
    reader.space();
    let value = reader.value()?;
    reader.space();
    match reader.peek() {
        None => Ok(Parsed {
            value,
            duplicates: reader.duplicates,
        }),
        Some(_) => Err(reader.wrong("after top-level value")),
    }
}

/// Where the keys with these paths first occur in a valid document, and where they repeat. A path that is not found has no offsets.
pub fn offsets<'a>(
    text: &[u8],
    paths: impl Iterator<Item = &'a str>,
) -> BTreeMap<String, Vec<usize>> {
    /// Each key's path is compared with the watched ones.
    const PATH_BYTES_MAX: usize = 1024;
    let mut reader = Reader::new(text);
    let short = paths.filter(|path| path.len() <= PATH_BYTES_MAX);
    reader.watched = short.map(|path| (path.to_owned(), Vec::new())).collect();
    reader.space();
    let _ = reader.value();
    reader.watched
}

/// A float as it reads after Go has written it as JSON: a whole number has no fraction. The error is Go's for NaN and infinity.
pub fn from_float(float: f64) -> Result<Value, String> {
    /// Above this a float no longer tells one whole number from the next.
    const EXACT_BELOW: f64 = 9_007_199_254_740_992.0;
    if float.fract() == 0.0 && float.abs() < EXACT_BELOW {
        return Ok(Value::from(float as i64));
    }
    Number::from_f64(float).map(Value::Number).ok_or_else(|| {
        let shown = match float {
            f64::INFINITY => "+Inf",
            f64::NEG_INFINITY => "-Inf",
            _ => "NaN",
        };
        format!("json: unsupported value: {shown}")
    })
}

struct Reader<'a> {
    text: &'a [u8],
    at: usize,
    depth: usize,
    /// Where we are, for duplicates: `spec.containers[0]`.
    path: String,
    duplicates: Vec<String>,
    /// Counts a path each time that it repeats, because comparing long paths is costly.
    repeats: usize,
    /// The offsets of the keys with these paths.
    watched: BTreeMap<String, Vec<usize>>,
}

const END: &str = "unexpected end of JSON input";

impl<'a> Reader<'a> {
    fn new(text: &'a [u8]) -> Self {
        Self {
            text,
            at: 0,
            depth: 0,
            path: String::new(),
            duplicates: Vec::new(),
            repeats: 0,
            watched: BTreeMap::new(),
        }
    }

    fn peek(&self) -> Option<u8> {
        self.text.get(self.at).copied()
    }

    fn space(&mut self) {
        while matches!(self.peek(), Some(b' ' | b'\t' | b'\r' | b'\n')) {
            self.at += 1;
        }
    }

    fn wrong(&self, context: &str) -> String {
        match self.peek() {
            None => END.to_owned(),
            Some(c) => format!("invalid character {} {context}", quote(c)),
        }
    }

    fn value(&mut self) -> Result<Value, String> {
        match self.peek() {
            Some(b'{') => self.nested(Self::object),
            Some(b'[') => self.nested(Self::array),
            Some(b'"') => self.string().map(Value::String),
            Some(b'-' | b'0'..=b'9') => self.number(),
            Some(b't') => self.literal("true", Value::Bool(true)),
            Some(b'f') => self.literal("false", Value::Bool(false)),
            Some(b'n') => self.literal("null", Value::Null),
            _ => Err(self.wrong("looking for beginning of value")),
        }
    }

    fn nested(&mut self, read: fn(&mut Self) -> Result<Value, String>) -> Result<Value, String> {
        if self.depth == MAX_DEPTH {
            return Err(self.wrong(&format!("exceeded max depth of {MAX_DEPTH}")));
        }
        self.depth += 1;
        self.at += 1;
        let value = read(self);
        self.depth -= 1;
        value
    }

    fn object(&mut self) -> Result<Value, String> {
        let mut map = Map::new();
        self.space();
        if self.peek() == Some(b'}') {
            self.at += 1;
            return Ok(Value::Object(map));
        }
        loop {
            self.space();
            if self.peek() != Some(b'"') {
                return Err(self.wrong("looking for beginning of object key string"));
            }
            let key = self.string()?;
            self.space();
            if self.peek() != Some(b':') {
                return Err(self.wrong("after object key"));
            }
            self.at += 1;
            let length = self.path.len();
            if length > 0 {
                self.path.push('.');
            }
            self.path.push_str(&key);
            if let Some(offsets) = self.watched.get_mut(&self.path) {
                offsets.push(self.at);
            }
            let entry = map.entry(key);
            if matches!(entry, Entry::Occupied(_)) && self.repeats < MAX_STRICT_ERRORS {
                self.repeats += 1;
                let path = reported_path(&self.path).to_owned();
                if !self.duplicates.contains(&path) {
                    self.duplicates.push(path);
                }
            }
            self.space();
            let value = self.value()?;
            self.path.truncate(length);
            *entry.or_insert(Value::Null) = value;
            self.space();
            match self.peek() {
                Some(b',') => self.at += 1,
                Some(b'}') => {
                    self.at += 1;
                    return Ok(Value::Object(map));
                }
                _ => return Err(self.wrong("after object key:value pair")),
            }
        }
    }

    fn array(&mut self) -> Result<Value, String> {
        let mut items = Vec::new();
        self.space();
        if self.peek() == Some(b']') {
            self.at += 1;
            return Ok(Value::Array(items));
        }
        loop {
            let length = self.path.len();
            let _ = write!(self.path, "[{}]", items.len());
            self.space();
            items.push(self.value()?);
            self.path.truncate(length);
            self.space();
            match self.peek() {
                Some(b',') => self.at += 1,
                Some(b']') => {
                    self.at += 1;
                    return Ok(Value::Array(items));
                }
                _ => return Err(self.wrong("after array element")),
            }
        }
    }

    fn literal(&mut self, literal: &str, value: Value) -> Result<Value, String> {
        for expected in literal.chars() {
            if self.peek() != Some(expected as u8) {
                return Err(self.wrong(&format!("in literal {literal} (expecting '{expected}')")));
            }
            self.at += 1;
        }
        Ok(value)
    }

    fn number(&mut self) -> Result<Value, String> {
        let start = self.at;
        if self.peek() == Some(b'-') {
            self.at += 1;
        }
        match self.peek() {
            Some(b'0') => self.at += 1,
            Some(b'1'..=b'9') => self.digits(),
            _ => return Err(self.wrong("in numeric literal")),
        }
        if self.peek() == Some(b'.') {
            self.at += 1;
            self.at_least_one_digit("after decimal point in numeric literal")?;
        }
        if matches!(self.peek(), Some(b'e' | b'E')) {
            self.at += 1;
            if matches!(self.peek(), Some(b'+' | b'-')) {
                self.at += 1;
            }
            self.at_least_one_digit("in exponent of numeric literal")?;
        }
        let text = String::from_utf8_lossy(&self.text[start..self.at]);
        if let Ok(number) = text.parse::<i64>() {
            return Ok(number.into());
        }
        if let Ok(number) = text.parse::<u64>() {
            return Ok(number.into());
        }
        let number = text.parse::<f64>().ok().and_then(Number::from_f64);
        number.map(Value::Number).ok_or_else(|| {
            format!("json: cannot unmarshal number {text} into Go value of type float64")
        })
    }

    fn digits(&mut self) {
        while matches!(self.peek(), Some(b'0'..=b'9')) {
            self.at += 1;
        }
    }

    fn at_least_one_digit(&mut self, context: &str) -> Result<(), String> {
        if !matches!(self.peek(), Some(b'0'..=b'9')) {
            return Err(self.wrong(context));
        }
        self.digits();
        Ok(())
    }

    fn string(&mut self) -> Result<String, String> {
        self.at += 1;
        let mut bytes = Vec::new();
        loop {
            let rest = &self.text[self.at..];
            let mut plain = &rest[..quote_or_escape(rest).unwrap_or(rest.len())];
            // Unlike a search, a minimum is vectorized.
            if plain.iter().copied().fold(u8::MAX, u8::min) < b' ' {
                plain = plain.split(|c| *c < b' ').next().unwrap_or_default();
            }
            self.at += plain.len();
            bytes.extend_from_slice(plain);
            match self.peek() {
                Some(b'"') => {
                    self.at += 1;
                    // What is not UTF-8 becomes U+FFFD, as in Go.
                    return Ok(String::from_utf8(bytes).unwrap_or_else(|error| {
                        String::from_utf8_lossy(error.as_bytes()).into_owned()
                    }));
                }
                Some(b'\\') => {
                    self.at += 1;
                    let c = self.escape()?;
                    bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
                }
                _ => return Err(self.wrong("in string literal")),
            }
        }
    }

    fn escape(&mut self) -> Result<char, String> {
        let c = match self.peek() {
            Some(b'"') => '"',
            Some(b'\\') => '\\',
            Some(b'/') => '/',
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'u') => {
                self.at += 1;
                return self.unicode();
            }
            _ => return Err(self.wrong("in string escape code")),
        };
        self.at += 1;
        Ok(c)
    }

    /// After `\u`: a character, or a surrogate and its other half; a lone surrogate becomes U+FFFD.
    fn unicode(&mut self) -> Result<char, String> {
        let high = self.hex()?;
        if !(0xd800..0xdc00).contains(&high) || !self.text[self.at..].starts_with(b"\\u") {
            return Ok(char::from_u32(high).unwrap_or('\u{fffd}'));
        }
        let back = self.at;
        self.at += 2;
        let low = self.hex()?;
        if (0xdc00..0xe000).contains(&low) {
            return Ok(
                char::from_u32(0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00))
                    .unwrap_or('\u{fffd}'),
            );
        }
        self.at = back;
        Ok('\u{fffd}')
    }

    fn hex(&mut self) -> Result<u32, String> {
        let mut code = 0;
        for _ in 0..4 {
            let Some(digit) = self.peek().and_then(|c| (c as char).to_digit(16)) else {
                return Err(self.wrong("in \\u hexadecimal character escape"));
            };
            code = code * 16 + digit;
            self.at += 1;
        }
        Ok(code)
    }
}

/// A byte between single quotes, as Go's JSON errors show it.
fn quote(c: u8) -> String {
    match c {
        b'\'' => "'\\''".to_owned(),
        b'"' => "'\"'".to_owned(),
        c => {
            let quoted = crate::go::go_quote(&(c as char).to_string());
            format!("'{}'", &quoted[1..quoted.len() - 1])
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn json_is_read_with_its_repeated_keys() {
        let rows = [
            (
                r#"{"a": 1, "b": [true, null, -1.5e3, "x\u00e9\ud83d\ude00\n"], "c": {}}"#,
                json!({"a": 1, "b": [true, null, -1500.0, "xé😀\n"], "c": {}}),
                vec![],
            ),
            (
                r#"{"data":{"a":"1","a":"2"}}"#,
                json!({"data": {"a": "2"}}),
                vec!["data.a"],
            ),
            (
                r#"{"l":[{"a":1},{"b":1,"b":2,"b":3}]}"#,
                json!({"l": [{"a": 1}, {"b": 3}]}),
                vec!["l[1].b"],
            ),
            ("18446744073709551615", json!(u64::MAX), vec![]),
            (" \"\\ud800x\" ", json!("\u{fffd}x"), vec![]),
        ];
        for (text, value, duplicates) in rows {
            assert_eq!(
                parse(text.as_bytes()),
                Ok(Parsed {
                    value,
                    duplicates: duplicates.into_iter().map(str::to_owned).collect()
                }),
                "{text}"
            );
        }
    }

    #[test]
    fn malformed_json_is_refused_in_gos_words() {
        let deep = "[".repeat(MAX_DEPTH + 1);
        let rows = [
            (
                "{not json",
                "invalid character 'n' looking for beginning of object key string",
            ),
            ("", "unexpected end of JSON input"),
            ("{", "unexpected end of JSON input"),
            ("[1,", "unexpected end of JSON input"),
            ("\"a", "unexpected end of JSON input"),
            ("x", "invalid character 'x' looking for beginning of value"),
            ("[1 2]", "invalid character '2' after array element"),
            ("{\"a\" 1}", "invalid character '1' after object key"),
            (
                "{\"a\":1 2}",
                "invalid character '2' after object key:value pair",
            ),
            ("1 x", "invalid character 'x' after top-level value"),
            (
                "tru!",
                "invalid character '!' in literal true (expecting 'e')",
            ),
            (
                "nope",
                "invalid character 'o' in literal null (expecting 'u')",
            ),
            ("-x", "invalid character 'x' in numeric literal"),
            (
                "1.x",
                "invalid character 'x' after decimal point in numeric literal",
            ),
            (
                "1ex",
                "invalid character 'x' in exponent of numeric literal",
            ),
            ("\"\\x\"", "invalid character 'x' in string escape code"),
            ("\"\n\"", "invalid character '\\n' in string literal"),
            ("01", "invalid character '1' after top-level value"),
            (
                "'",
                "invalid character '\\'' looking for beginning of value",
            ),
            (
                "\"\\u00g0\"",
                "invalid character 'g' in \\u hexadecimal character escape",
            ),
            (
                deep.as_str(),
                "invalid character '[' exceeded max depth of 500",
            ),
        ];
        for (text, message) in rows {
            assert_eq!(parse(text.as_bytes()), Err(message.to_owned()), "{text}");
        }
    }
}
