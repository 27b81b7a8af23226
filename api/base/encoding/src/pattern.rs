//! Go's regular expressions, translated for the `regex` crate.
//!
//! The two differ in details that published schemas rely on: Go's `\d`, `\w`, `\s` and `\b` are ASCII, a `{` that starts no repetition is
//! a literal, and inside a class so are `[`, `&&` and a `-` that makes no range.

use regex::{Regex, RegexBuilder};
use std::fmt::Write;

/// Go's largest count in `{n,m}`.
const REPEAT_MAX: u32 = 1000;
/// The longest `{n,m}`, `[:name:]`, `\p{Name}` or `\x{hex}` that is looked for.
const TOKEN_BYTES_MAX: usize = 40;

/// The error is worded as Go's: `error parsing regexp: …`.
pub fn compile(pattern: &str) -> Result<Regex, String> {
    Regex::new(&translate(pattern)?).map_err(|error| describe(&error, pattern))
}

/// Checks the syntax, without the cost of compiling.
pub fn check(pattern: &str) -> Result<(), String> {
    match RegexBuilder::new(&translate(pattern)?)
        .size_limit(0)
        .build()
    {
        Ok(_) | Err(regex::Error::CompiledTooBig(_)) => Ok(()),
        Err(error) => Err(describe(&error, pattern)),
    }
}

fn describe(error: &regex::Error, pattern: &str) -> String {
    let text = error.to_string();
    let cause = match text
        .lines()
        .last()
        .unwrap_or_default()
        .trim_start_matches("error: ")
    {
        "unclosed group" => "missing closing )",
        "unopened group" => "unexpected )",
        "repetition operator missing expression" => "missing argument to repetition operator",
        other => other,
    };
    failure(cause, pattern)
}

fn failure(cause: &str, part: &str) -> String {
    format!("error parsing regexp: {cause}: `{part}`")
}

/// The pattern in the syntax of the `regex` crate.
pub fn translate(pattern: &str) -> Result<String, String> {
    let mut reader = Reader {
        rest: pattern,
        out: String::new(),
    };
    while !reader.rest.is_empty() {
        reader.token()?;
    }
    Ok(reader.out)
}

struct Reader<'a> {
    rest: &'a str,
    out: String,
}

impl<'a> Reader<'a> {
    fn token(&mut self) -> Result<(), String> {
        let lookaround = ["(?=", "(?!", "(?<=", "(?<!"];
        if let Some(start) = lookaround
            .iter()
            .find(|start| self.rest.starts_with(**start))
        {
            return Err(failure("invalid or unsupported Perl syntax", start));
        }
        let assertions = [
            (r"\b", r"(?-u:\b)"),
            (r"\B", r"(?-u:\B)"),
            (r"\A", r"\A"),
            (r"\z", r"\z"),
        ];
        if let Some((_, translated)) = assertions.iter().find(|(own, _)| self.eat(own)) {
            self.out.push_str(translated);
        } else if self.eat(r"\Q") {
            let (quoted, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
            self.out.push_str(&regex::escape(quoted));
            self.rest = rest;
        } else if self.rest.starts_with('[') {
            self.class()?;
        } else if !self.named_class() && !self.repetition()? {
            let is_literal = self.rest.starts_with(['\\', '{', '}', ']']);
            match self.character()? {
                character if is_literal => self.literal(character),
                character => self.out.push(character),
            }
        }
        Ok(())
    }

    fn class(&mut self) -> Result<(), String> {
        let whole = self.rest;
        self.eat("[");
        let opening = if self.eat("^") { "[^" } else { "[" };
        self.out.push_str(opening);
        let mut is_first = true;
        while std::mem::take(&mut is_first) || !self.eat("]") {
            if self.rest.is_empty() {
                return Err(failure("missing closing ]", whole));
            }
            if let Some(posix) = self.delimited("[:", ":]") {
                self.copy(posix.len() + 4);
            } else if !self.named_class() {
                let low = self.character()?;
                self.literal(low);
                if self.rest.len() > 1 && !self.rest.starts_with("-]") && self.eat("-") {
                    let high = self.character()?;
                    if high < low {
                        return Err(failure(
                            "invalid character class range",
                            &format!("{low}-{high}"),
                        ));
                    }
                    self.out.push('-');
                    self.literal(high);
                }
            }
        }
        self.out.push(']');
        Ok(())
    }

    /// `\d`, `\pL` or `\p{Greek}`, if one is next.
    fn named_class(&mut self) -> bool {
        let perl = [
            (r"\d", "[0-9]"),
            (r"\D", "[^0-9]"),
            (r"\w", "[0-9A-Za-z_]"),
            (r"\W", "[^0-9A-Za-z_]"),
            (r"\s", r"[\t\n\f\r ]"),
            (r"\S", r"[^\t\n\f\r ]"),
        ];
        if let Some((_, class)) = perl.iter().find(|(own, _)| self.eat(own)) {
            self.out.push_str(class);
        } else if let Some(name) = self.delimited(r"\p{", "}").or(self.delimited(r"\P{", "}")) {
            self.copy(name.len() + 4);
        } else if matches!(self.rest.as_bytes(), [b'\\', b'p' | b'P', b'A'..=b'Z', ..]) {
            self.copy(3);
        } else {
            return false;
        }
        true
    }

    /// `{2}`, `{2,}` or `{2,5}`, if one is next.
    fn repetition(&mut self) -> Result<bool, String> {
        let Some(counts) = self.delimited("{", "}") else {
            return Ok(false);
        };
        let (min, max) = counts.split_once(',').unwrap_or((counts, ""));
        if min.is_empty()
            || !min
                .bytes()
                .chain(max.bytes())
                .all(|byte| byte.is_ascii_digit())
        {
            return Ok(false);
        }
        let fits = |count: &str| {
            count.is_empty() || count.parse().is_ok_and(|count: u32| count <= REPEAT_MAX)
        };
        if !fits(min) || !fits(max) {
            return Err(failure("invalid repeat count", &format!("{{{counts}}}")));
        }
        self.copy(counts.len() + 2);
        Ok(true)
    }

    /// The next character, or the one that the next escape stands for.
    fn character(&mut self) -> Result<char, String> {
        if !self.eat("\\") {
            return Ok(self.take().unwrap_or_default());
        }
        let octal = self
            .rest
            .bytes()
            .take(3)
            .take_while(|byte| (b'0'..=b'7').contains(byte))
            .count();
        let code = if octal > 1 || self.rest.starts_with('0') {
            Some((&self.rest[..octal], 8, octal))
        } else if let Some(digits) = self.delimited("x{", "}") {
            Some((digits, 16, digits.len() + 3))
        } else {
            let digits = self.rest.strip_prefix('x').and_then(|rest| rest.get(..2));
            digits.map(|digits| (digits, 16, 3))
        };
        if let Some((digits, radix, length)) = code
            && let Some(character) = u32::from_str_radix(digits, radix)
                .ok()
                .and_then(char::from_u32)
        {
            self.rest = &self.rest[length..];
            return Ok(character);
        }
        match self.take() {
            None => Err(failure("trailing backslash at end of expression", "")),
            Some('a') => Ok('\x07'),
            Some('f') => Ok('\x0c'),
            Some('n') => Ok('\n'),
            Some('r') => Ok('\r'),
            Some('t') => Ok('\t'),
            Some('v') => Ok('\x0b'),
            Some(other) if other.is_ascii() && !other.is_ascii_alphanumeric() => Ok(other),
            Some(other) => Err(failure("invalid escape sequence", &format!("\\{other}"))),
        }
    }

    /// The short text between `open`, which is next, and `close`.
    fn delimited(&self, open: &str, close: &str) -> Option<&'a str> {
        let rest = self.rest.strip_prefix(open)?;
        let window = &rest[..rest.floor_char_boundary(TOKEN_BYTES_MAX)];
        window.split_once(close).map(|(inside, _)| inside)
    }

    fn take(&mut self) -> Option<char> {
        let character = self.rest.chars().next()?;
        self.rest = &self.rest[character.len_utf8()..];
        Some(character)
    }

    fn eat(&mut self, prefix: &str) -> bool {
        let rest = self.rest.strip_prefix(prefix);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn copy(&mut self, bytes: usize) {
        let (copied, rest) = self.rest.split_at(bytes);
        self.out.push_str(copied);
        self.rest = rest;
    }

    fn literal(&mut self, character: char) {
        let _ = write!(self.out, "\\x{{{:x}}}", u32::from(character));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_go() {
        let rows = [
            (r"^\d+$", "12", "١٢"),
            (r"^[\w-.]+$", "a-b.c", "é"),
            (r"^[^\s[]+$", "a]", "a["),
            (r"^[]a]+$", "]a", "b"),
            (r"^[a&&b~~]+$", "a&b~", "c"),
            (r"^[+--]$", ",", "."),
            (r"^{{.*}}$", "{{a}}", "a"),
            (r"^a{2,3}x{,1}$", "aax{,1}", "aax"),
            (r"^\Qa.b\E\/\<\_$", "a.b/<_", "axb/<_"),
            (r"^[[:alpha:]\p{Greek}]\pN\x41\x{42}\103$", "λ1ABC", "11ABC"),
            (r"(?i)^a\b", "Aé", "ab"),
        ];
        for (pattern, matching, other) in rows {
            assert_eq!(check(pattern), Ok(()), "{pattern}");
            let regex = compile(pattern).unwrap();
            assert!(
                regex.is_match(matching) && !regex.is_match(other),
                "{pattern}"
            );
        }
    }

    #[test]
    fn invalid_patterns_get_the_errors_of_go() {
        let rows = [
            ("(a", "missing closing ): `(a`"),
            ("a[b", "missing closing ]: `[b`"),
            ("(?!a)", "invalid or unsupported Perl syntax: `(?!`"),
            (r"(a)\1", r"invalid escape sequence: `\1`"),
            ("a{1001}", "invalid repeat count: `{1001}`"),
            ("[z-a]", "invalid character class range: `z-a`"),
            ("a\\", "trailing backslash at end of expression: ``"),
        ];
        for (pattern, expected) in rows {
            assert_eq!(
                check(pattern),
                Err(format!("error parsing regexp: {expected}"))
            );
        }
    }
}
