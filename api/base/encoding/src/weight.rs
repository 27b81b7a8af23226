//! A value's weight: an estimate of the bytes of memory that it takes when decoded. `[{},{}]` weighs about 40 times its text.
//!
//! Limits on memory are stated in weight. Reconcilers decide by it, so a change here needs a new `LOGIC`.

use crate::scan::quote_or_escape;
use serde_json::Value;
use std::cell::Cell;

/// For each item of a list and each entry of a map, besides its text.
pub const ITEM: usize = 128;
/// For each list or map that is not empty.
pub const COLLECTION: usize = 256;
/// The heaviest request body, and the heaviest object that can be written.
pub const MAX: usize = 32 << 20;

pub fn of(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Array(items) if !items.is_empty() => {
            COLLECTION + items.iter().map(|item| ITEM + of(item)).sum::<usize>()
        }
        Value::Object(map) if !map.is_empty() => {
            let entries = map.iter().map(|(key, value)| ITEM + key.len() + of(value));
            COLLECTION + entries.sum::<usize>()
        }
        _ => 0,
    }
}

/// The weight of the value that a JSON text holds, without decoding it. An escape sequence may count for more than its character.
pub fn of_json(text: &[u8]) -> usize {
    let (mut weight, mut at) = (0, 0);
    while let Some(byte) = text.get(at) {
        at += 1;
        match byte {
            b'"' => loop {
                let rest = text.get(at..).unwrap_or_default();
                let plain = quote_or_escape(rest).unwrap_or(rest.len());
                (weight, at) = (weight + plain, at + plain + 1);
                if rest.get(plain) != Some(&b'\\') {
                    break;
                }
                (weight, at) = (weight + 1, at + 1);
            },
            b',' => weight += ITEM,
            b'[' | b'{' if !matches!(text.get(at), Some(b']' | b'}')) => {
                weight += COLLECTION + ITEM
            }
            _ => {}
        }
    }
    weight
}

/// The weight that a decoder may still produce.
#[derive(Debug)]
pub struct Budget {
    limit: usize,
    used: Cell<usize>,
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(MAX)
    }
}

impl Budget {
    pub fn new(limit: usize) -> Self {
        Self {
            limit,
            used: Cell::new(0),
        }
    }

    /// Once it has failed, it fails for any weight.
    pub fn charge(&self, weight: usize) -> Result<(), String> {
        self.used.set(self.used.get().saturating_add(weight));
        if self.used.get() <= self.limit {
            Ok(())
        } else {
            Err(format!(
                "too many values: the decoded size exceeds {} MiB",
                self.limit >> 20
            ))
        }
    }

    pub fn used(&self) -> usize {
        self.used.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_weighs_as_much_as_its_value() {
        for (text, weight) in [
            ("1", 0),
            ("[]", 0),
            (r#""a,[{\"\\""#, 6),
            ("[{},null]", COLLECTION + 2 * ITEM),
            (r#"{"ab":["c"]}"#, 2 * (COLLECTION + ITEM) + 3),
        ] {
            assert_eq!(of_json(text.as_bytes()), weight, "{text}");
            assert_eq!(of(&serde_json::from_str(text).unwrap()), weight, "{text}");
        }
    }
}
