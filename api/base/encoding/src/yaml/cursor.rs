//! A position in YAML text, with its line and column.

use super::Dialect;

/// What [`Cursor::peek`] gives at the end. The text has no such byte.
pub(super) const END: u8 = 0;

#[derive(Clone, Copy)]
pub(super) struct Cursor<'a> {
    text: &'a str,
    pub dialect: Dialect,
    pub at: usize,
    /// From 0.
    pub line: usize,
    line_start: usize,
    /// Where the line's leading spaces end.
    indent_end: usize,
}

impl<'a> Cursor<'a> {
    pub fn new(text: &'a str, dialect: Dialect) -> Self {
        let mut cursor = Self {
            text,
            dialect,
            at: 0,
            line: 0,
            line_start: 0,
            indent_end: 0,
        };
        cursor.start_line();
        cursor
    }

    pub fn is_in_file(&self) -> bool {
        self.dialect != Dialect::Request
    }

    /// At a tab where indentation is expected. After a space, or in a file, a tab may precede a comment or the line's end.
    pub fn is_at_indenting_tab(&self) -> bool {
        let mut after = *self;
        let may_be_blank = self.is_in_file() || self.column() > 0;
        after.blanks().starts_with('\t') && !(may_be_blank && after.is_at_line_end())
    }

    /// At a colon that ends a key in brackets. In a file it needs no space before a comma or a bracket.
    pub fn is_at_flow_colon(&self) -> bool {
        self.is_at(b':')
            || (self.is_in_file() && self.peek() == b':' && b",[]{}".contains(&self.ahead(1)))
    }

    pub fn peek(&self) -> u8 {
        self.ahead(0)
    }

    pub fn ahead(&self, offset: usize) -> u8 {
        self.text
            .as_bytes()
            .get(self.at + offset)
            .copied()
            .unwrap_or(END)
    }

    pub fn column(&self) -> isize {
        (self.at - self.line_start) as isize
    }

    /// Only spaces precede the position in its line.
    pub fn is_first(&self) -> bool {
        self.at <= self.indent_end
    }

    /// At `indicator`, with a space or the line's end after it.
    pub fn is_at(&self, indicator: u8) -> bool {
        self.peek() == indicator && is_space(self.ahead(1))
    }

    /// At `---` or `...`.
    pub fn is_at_marker(&self) -> bool {
        let start = [0, 1, 2].map(|offset| self.ahead(offset));
        self.column() == 0 && matches!(&start, b"---" | b"...") && is_space(self.ahead(3))
    }

    pub fn is_at_document_end(&self) -> bool {
        self.peek() == END || self.is_at_marker() || self.is_at_directive()
    }

    /// In a request, a directive begins the next document.
    fn is_at_directive(&self) -> bool {
        let is_at = |name: &&str| {
            self.text[self.at..].starts_with(name) && is_space(self.ahead(name.len()))
        };
        self.column() == 0 && !self.is_in_file() && ["%YAML", "%TAG"].iter().any(is_at)
    }

    /// Only a comment is left of the line.
    pub fn is_at_line_end(&self) -> bool {
        matches!(self.peek(), b'#' | b'\n' | END)
    }

    /// Advances within the line while `keep` holds. It must give one answer for all non-ASCII bytes.
    pub fn take_while(&mut self, keep: impl Fn(&Self) -> bool) -> &'a str {
        let start = self.at;
        while !matches!(self.peek(), b'\n' | END) && keep(self) {
            self.at += 1;
        }
        &self.text[start..self.at]
    }

    pub fn blanks(&mut self) -> &'a str {
        self.take_while(|at| matches!(at.peek(), b' ' | b'\t'))
    }

    pub fn rest_of_line(&mut self) -> &'a str {
        self.take_while(|_| true)
    }

    /// Passes a line break, if one is next.
    pub fn line_break(&mut self) -> bool {
        let found = self.peek() == b'\n';
        if found {
            self.at += 1;
            self.line += 1;
            self.start_line();
        }
        found
    }

    /// Passes spaces, comments and line breaks. Outside brackets a tab may not indent.
    pub fn skip(&mut self, in_flow: bool) -> Result<(), String> {
        loop {
            self.take_while(|at| at.peek() == b' ');
            let allows_tab = in_flow || (self.is_in_file() && self.column() > 0);
            if self.is_at_indenting_tab() && self.is_first() && !allows_tab {
                return Err(self.error("found character that cannot start any token"));
            }
            self.blanks();
            if self.peek() == b'#' {
                self.rest_of_line();
            }
            if !self.line_break() {
                return Ok(());
            }
        }
    }

    /// An error within a token. Kubernetes names no line for the first.
    pub fn error(&self, text: &str) -> String {
        at_line(if self.line == 0 { 0 } else { self.line + 1 }, text)
    }

    /// An error in the order of tokens. Kubernetes names the line before the unexpected one.
    pub fn unexpected(&self, expected: &str) -> String {
        let unfinished = self.peek() == END && self.column() > 0;
        at_line(
            self.line + usize::from(unfinished),
            &format!("did not find expected {expected}"),
        )
    }

    fn start_line(&mut self) {
        self.line_start = self.at;
        let spaces = self.text.as_bytes()[self.at..]
            .iter()
            .take_while(|byte| **byte == b' ');
        self.indent_end = self.at + spaces.count();
    }
}

pub(super) fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | END)
}

pub(super) fn at_line(line: usize, text: &str) -> String {
    match line {
        0 => format!("yaml: {text}"),
        line => format!("yaml: line {line}: {text}"),
    }
}
