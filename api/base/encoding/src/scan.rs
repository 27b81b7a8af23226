//! A cursor over JSON text that the server wrote. It borrows from the text and validates nothing.
//!
//! On malformed text it gives wrong tokens, but always advances and never panics.

use std::borrow::Cow;

/// The part of a value that a reader needs. A value of another type than the part expects is kept whole.
#[derive(Debug)]
pub enum Part {
    All,
    /// Omits a field.
    Nothing,
    /// These fields of an object.
    Only(&'static [(&'static str, Part)]),
    /// These fields of an object as stated, and all others whole.
    AllBut(&'static [(&'static str, Part)]),
    /// That part of each item of a list.
    Each(&'static Part),
}

pub struct Scanner<'a> {
    text: &'a [u8],
    at: usize,
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a [u8]) -> Self {
        Self { text, at: 0 }
    }

    /// The first byte of the next token; 0 at the end.
    pub fn peek(&mut self) -> u8 {
        loop {
            match self.text.get(self.at) {
                Some(b',' | b':' | b' ' | b'\n' | b'\r' | b'\t') => self.at += 1,
                byte => return byte.copied().unwrap_or(0),
            }
        }
    }

    /// Steps into the object or list that [`Self::peek`] saw.
    pub fn enter(&mut self) {
        self.at += 1;
    }

    /// The next key of the current object. None after stepping out of it.
    pub fn key(&mut self) -> Option<Cow<'a, [u8]>> {
        if self.peek() == b'"' {
            return Some(self.string());
        }
        self.at += 1;
        None
    }

    /// Whether the current list has another item. False after stepping out of it.
    pub fn has_item(&mut self) -> bool {
        let ended = matches!(self.peek(), b']' | 0);
        self.at += usize::from(ended);
        !ended
    }

    /// The content of the string that [`Self::peek`] saw.
    pub fn string(&mut self) -> Cow<'a, [u8]> {
        let start = self.at;
        let has_escapes = self.skip_string();
        let quoted = self.since(start);
        if has_escapes {
            let text: String = serde_json::from_slice(quoted).unwrap_or_default();
            return Cow::Owned(text.into_bytes());
        }
        Cow::Borrowed(quoted.get(1..quoted.len() - 1).unwrap_or_default())
    }

    /// The text of the next value, of any type.
    pub fn value(&mut self) -> &'a [u8] {
        self.peek();
        let start = self.at;
        let mut depth = 0_usize;
        while let Some(byte) = self.text.get(self.at) {
            match byte {
                b'"' => {
                    self.skip_string();
                }
                b'{' | b'[' => {
                    depth += 1;
                    self.at += 1;
                }
                b'}' | b']' => {
                    depth = depth.saturating_sub(1);
                    self.at += 1;
                }
                _ if depth > 0 => self.at += 1,
                _ => self.skip_word(),
            }
            if depth == 0 {
                break;
            }
        }
        self.since(start)
    }

    /// The remaining keys of the current object, each with the text of its value.
    pub fn entries(&mut self) -> impl Iterator<Item = (Cow<'a, [u8]>, &'a [u8])> {
        std::iter::from_fn(|| Some((self.key()?, self.value())))
    }

    /// Moves to the value at this path of keys below the next value.
    pub fn descend(mut self, path: &[&str]) -> Option<Self> {
        for name in path {
            if self.peek() != b'{' {
                return None;
            }
            self.enter();
            while *self.key()? != *name.as_bytes() {
                self.value();
            }
        }
        Some(self)
    }

    /// Appends a part of the next value, as JSON.
    pub fn copy(&mut self, part: &Part, into: &mut Vec<u8>) {
        let (fields, others) = match (part, self.peek()) {
            (Part::Only(fields), b'{') => (fields, &Part::Nothing),
            (Part::AllBut(fields), b'{') => (fields, &Part::All),
            (Part::Each(item), b'[') => {
                self.enter();
                into.push(b'[');
                while self.has_item() {
                    separate(into);
                    self.copy(item, into);
                }
                return into.push(b']');
            }
            _ => return into.extend_from_slice(self.value()),
        };
        self.enter();
        into.push(b'{');
        loop {
            self.peek();
            let start = self.at;
            let Some(key) = self.key() else { break };
            let named = fields.iter().find(|(name, _)| *name.as_bytes() == *key);
            let part = named.map_or(others, |(_, part)| part);
            if matches!(part, Part::Nothing) {
                self.value();
                continue;
            }
            separate(into);
            into.extend_from_slice(self.since(start));
            into.push(b':');
            self.copy(part, into);
        }
        into.push(b'}');
    }

    /// The text that has not been read.
    pub fn rest(&self) -> &'a [u8] {
        self.text.get(self.at..).unwrap_or_default()
    }

    fn since(&self, start: usize) -> &'a [u8] {
        let end = self.at.min(self.text.len());
        self.text.get(start..end).unwrap_or_default()
    }

    /// Passes a number or a literal.
    fn skip_word(&mut self) {
        let in_word =
            |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.');
        self.at += 1;
        while self.text.get(self.at).is_some_and(in_word) {
            self.at += 1;
        }
    }

    /// Returns whether the string has escapes.
    fn skip_string(&mut self) -> bool {
        let mut has_escapes = false;
        self.at += 1;
        loop {
            let rest = self.rest();
            let Some(offset) = quote_or_escape(rest) else {
                self.at = self.text.len();
                return has_escapes;
            };
            self.at += offset + 1;
            if rest[offset] == b'"' {
                return has_escapes;
            }
            has_escapes = true;
            self.at += 1;
        }
    }
}

/// The text of the value at a path of keys. Nothing after it is read.
pub fn find<'a>(text: &'a [u8], path: &[&str]) -> Option<&'a [u8]> {
    Some(Scanner::new(text).descend(path)?.value())
}

/// An upper bound of the text's depth: the number of its opening brackets.
pub fn depth_bound(text: &[u8]) -> usize {
    memchr::memchr_iter(b'{', text).count() + memchr::memchr_iter(b'[', text).count()
}

/// Appends a comma, unless a list or an object has just begun.
pub fn separate(json: &mut Vec<u8>) {
    if !matches!(json.last(), Some(b'[' | b'{')) {
        json.push(b',');
    }
}

/// The offset of the first `"` or `\`.
#[inline]
pub(crate) fn quote_or_escape(text: &[u8]) -> Option<usize> {
    const ONES: u128 = u128::MAX / 0xff;
    // Most strings are so short that calling memchr costs more than the search.
    if let Some(start) = text.first_chunk() {
        let start = u128::from_le_bytes(*start);
        let zero_bytes = |word: u128| word.wrapping_sub(ONES) & !word & (ONES << 7);
        let found = zero_bytes(start ^ (ONES * u128::from(b'"')))
            | zero_bytes(start ^ (ONES * u128::from(b'\\')));
        if found != 0 {
            return Some(found.trailing_zeros() as usize / 8);
        }
    }
    memchr::memchr2(b'"', b'\\', text)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str =
        r#"{"a":"\"b\":{","l":[{"b":1,"c":[]},{},2],"b":{"c\n":null,"c":{"d":-1.5e3}}}"#;

    #[test]
    fn a_path_matches_keys_only_at_their_level() {
        for (path, expected) in [
            (&["b", "c"][..], Some(r#"{"d":-1.5e3}"#)),
            (&["b", "c", "d"], Some("-1.5e3")),
            (&["b", "c\n"], Some("null")),
            (&["c"], None),
            (&["a", "b"], None),
            (&["l", "b"], None),
        ] {
            assert_eq!(
                find(TEXT.as_bytes(), path),
                expected.map(str::as_bytes),
                "{path:?}"
            );
        }
    }

    #[test]
    fn a_part_is_copied_as_json() {
        use Part::*;
        for (part, expected) in [
            (All, TEXT),
            (Only(&[]), "{}"),
            (
                Only(&[("l", Each(&Only(&[("c", All)])))]),
                r#"{"l":[{"c":[]},{},2]}"#,
            ),
            (
                AllBut(&[("l", Nothing), ("b", AllBut(&[("c", Nothing)]))]),
                r#"{"a":"\"b\":{","b":{"c\n":null}}"#,
            ),
        ] {
            let copy = |text: &str| {
                let mut copied = Vec::new();
                Scanner::new(text.as_bytes()).copy(&part, &mut copied);
                String::from_utf8(copied).unwrap()
            };
            assert_eq!(copy(TEXT), expected);
            for end in 0..TEXT.len() {
                assert!(copy(&TEXT[..end]).len() <= end + 4);
            }
        }
    }

    #[test]
    fn the_first_quote_or_escape_is_found_among_any_bytes() {
        for other in (0..=u8::MAX).filter(|byte| !b"\"\\".contains(byte)) {
            assert_eq!(quote_or_escape(&[other; 20]), None);
            for (at, pair) in (0..18).flat_map(|at| [(at, b"\"\\"), (at, b"\\\"")]) {
                let mut text = [other; 20];
                text[at..at + 2].copy_from_slice(pair);
                assert_eq!(quote_or_escape(&text), Some(at), "{text:?}");
            }
        }
    }
}
