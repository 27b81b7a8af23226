//! Nodes that need no indentation: `[…]`, `{…}`, aliases, and plain and quoted scalars.

use super::cursor::{END, is_space};
use super::parser::{Content, Object, Parsed, Parser, Properties};
use super::resolve::Node;
use super::scalars;

/// A key, its value if a colon followed, and the value's line.
type Entry = (Node, Option<Node>, usize);

impl Parser<'_> {
    /// The node at the cursor. It may be empty only after properties.
    pub fn inline(
        &mut self,
        parent: isize,
        in_flow: bool,
        properties: Properties<'_>,
    ) -> Parsed<Content> {
        let stands_alone = is_space(self.cursor.ahead(1));
        let is_missing = match self.cursor.peek() {
            b'[' => return self.flow_sequence(),
            b'{' => return self.flow_mapping(),
            b'*' => return self.alias().map(Content::Done),
            b'"' | b'\'' => return scalars::quoted(&mut self.cursor).map(Content::Quoted),
            b'%' | b'@' | b'`' | b'|' | b'>' => {
                return Err(self
                    .cursor
                    .error("found character that cannot start any token"));
            }
            b'-' => stands_alone,
            b'?' | b':' => stands_alone || (in_flow && !self.cursor.is_in_file()),
            b',' | b']' | b'}' | b'&' | b'!' | b'#' | b'\n' | END => true,
            _ => false,
        };
        if !is_missing && !self.cursor.is_at_marker() {
            return scalars::plain(&mut self.cursor, parent, in_flow).map(Content::Plain);
        }
        if properties == Properties::default() {
            return Err(self.cursor.unexpected("node content"));
        }
        Ok(Content::Plain(String::new()))
    }

    fn flow_sequence(&mut self) -> Parsed<Content> {
        self.enter()?;
        self.cursor.at += 1;
        let mut items = Vec::new();
        while self.has_entry(b']', items.is_empty())? {
            self.charge_item(items.len())?;
            items.push(match self.flow_entry(true)? {
                (item, None, _) => item.into_value()?,
                (key, Some(value), line) => {
                    let mut pair = Object::new();
                    self.insert(&mut pair, key, value, line)?;
                    self.merged(pair)
                }
            });
        }
        Ok(self.leave(items.into()))
    }

    fn flow_mapping(&mut self) -> Parsed<Content> {
        self.enter()?;
        self.cursor.at += 1;
        let (mut map, mut is_first) = (Object::new(), true);
        while self.has_entry(b'}', std::mem::take(&mut is_first))? {
            let (key, value, line) = self.flow_entry(false)?;
            self.insert(&mut map, key, value.unwrap_or(Node::NULL), line)?;
        }
        let map = self.merged(map);
        Ok(self.leave(map))
    }

    /// Passes the comma before an entry, or the closing bracket.
    fn has_entry(&mut self, close: u8, is_first: bool) -> Parsed<bool> {
        self.cursor.skip(true)?;
        if !is_first && self.cursor.peek() != close {
            if self.cursor.peek() != b',' {
                return Err(self
                    .cursor
                    .unexpected(&format!("',' or '{}'", char::from(close))));
            }
            self.cursor.at += 1;
            self.cursor.skip(true)?;
        }
        let is_closed = self.cursor.peek() == close;
        self.cursor.at += usize::from(is_closed);
        Ok(!is_closed)
    }

    /// In a sequence, an entry with a value is a map of its own, and so one level deeper.
    fn flow_entry(&mut self, in_sequence: bool) -> Parsed<Entry> {
        let is_explicit =
            self.cursor.is_at(b'?') || (self.cursor.peek() == b'?' && !self.cursor.is_in_file());
        self.cursor.at += usize::from(is_explicit);
        let line = self.cursor.line;
        let key = self.flow_node()?;
        self.cursor.skip(true)?;
        let may_span_lines = is_explicit || self.cursor.is_in_file();
        if self.cursor.peek() != b':' || (self.cursor.line != line && !may_span_lines) {
            return Ok((key, is_explicit.then_some(Node::NULL), line));
        }
        self.cursor.at += 1;
        self.cursor.skip(true)?;
        let line = self.cursor.line;
        if in_sequence {
            self.enter()?;
        }
        let value = match self.cursor.peek() {
            b',' | b']' | b'}' => Node::NULL,
            _ => self.flow_node()?,
        };
        if in_sequence {
            self.depth -= 1;
        }
        Ok((key, Some(value), line))
    }

    fn flow_node(&mut self) -> Parsed<Node> {
        self.cursor.skip(true)?;
        let properties = self.properties()?;
        self.cursor.skip(true)?;
        let content = self.inline(-1, true, properties)?;
        self.finish(properties, content)
    }
}
