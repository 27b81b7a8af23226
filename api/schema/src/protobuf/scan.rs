//! A cursor over JSON text that the server wrote. It borrows from the text and validates nothing.
//!
//! On malformed text it gives wrong tokens, but always advances and never panics.

use std::borrow::Cow;

pub(super) struct Scanner<'a> {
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
            let rest = self.text.get(self.at..).unwrap_or_default();
            let Some(offset) = rest.iter().position(|byte| matches!(byte, b'"' | b'\\')) else {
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
