//! The structure of a YAML document: block mappings and sequences, anchors, aliases and merge keys.
//!
//! `parent` is always the column of the enclosing block collection, or -1 at the root.

use super::cursor::{Cursor, END, at_line, is_space};
use super::resolve::{self, Node};
use super::{Budget, Dialect, scalars};
use crate::go::go_quote;
use crate::json::MAX_STRICT_ERRORS;
use crate::weight;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// What each value of a copy counts as, besides its text.
const NODE_BYTES: usize = 8;
/// The deepest nesting, with aliases expanded. It is lower than for JSON, because a level takes more stack to parse.
pub const MAX_DEPTH: usize = 128;

pub(super) type Parsed<T> = Result<T, String>;
pub(super) type Object = Map<String, Value>;

pub(super) struct Parser<'a> {
    pub cursor: Cursor<'a>,
    pub depth: usize,
    /// None while the anchored node is being read.
    anchors: BTreeMap<&'a str, Option<Node>>,
    budget: &'a Budget,
    /// The prefixes that `%TAG` directives give to handles.
    tag_prefixes: BTreeMap<&'a str, &'a str>,
    repeated: Vec<String>,
    /// In a file, the maps that wait to be merged into the open mapping of each depth.
    merges: BTreeMap<usize, Vec<Object>>,
}

/// An anchor and a tag, which stand before a node.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Properties<'a> {
    anchor: Option<&'a str>,
    tag: Option<&'a str>,
}

/// A node before its properties are applied.
pub(super) enum Content {
    Plain(String),
    Quoted(String),
    Done(Node),
}

/// What precedes a block node.
#[derive(Clone, Copy, PartialEq)]
enum After {
    /// `key:` or `---`. No collection may start on the same line.
    Key,
    /// `-`
    Dash,
    /// `?`, or the `:` that belongs to it.
    Explicit,
}

pub(super) fn parse(text: &str, budget: &Budget) -> Parsed<(Value, Vec<String>)> {
    let mut parser = Parser::new(text, Dialect::Request, budget);
    Ok((parser.document()?, parser.repeated))
}

impl<'a> Parser<'a> {
    pub fn new(text: &'a str, dialect: Dialect, budget: &'a Budget) -> Self {
        Self {
            cursor: Cursor::new(text, dialect),
            depth: 0,
            anchors: BTreeMap::new(),
            budget,
            tag_prefixes: BTreeMap::new(),
            repeated: Vec::new(),
            merges: BTreeMap::new(),
        }
    }

    /// Every document that is not empty. A repeated key and stray text are errors.
    pub fn documents(&mut self) -> Parsed<Vec<Value>> {
        let mut documents = Vec::new();
        while self.cursor.peek() != END {
            documents.extend(Some(self.document()?).filter(|value| !value.is_null()));
            self.cursor.skip(false)?;
            if !self.cursor.is_at_document_end() {
                return Err(self.cursor.error("did not find expected <document start>"));
            }
            if self.cursor.peek() == b'.' {
                self.cursor.at += 3;
                // As in a request, text after `...` is ignored unless it announces a document.
                self.cursor.skip(true)?;
                if !self.cursor.is_at_marker() && self.cursor.peek() != b'%' {
                    break;
                }
            }
        }
        Ok(documents)
    }

    fn document(&mut self) -> Parsed<Value> {
        self.document_start()?;
        self.block(-1, After::Key)?.into_value()
    }

    fn document_start(&mut self) -> Parsed<()> {
        self.cursor.skip(false)?;
        while self.cursor.peek() == b'%' && self.cursor.column() == 0 {
            let mut words = self.cursor.rest_of_line().split_whitespace();
            match (words.next(), words.next().unwrap_or_default(), words.next()) {
                _ if self.cursor.is_in_file() => {}
                (Some("%YAML"), version, _) if version.split('#').next() != Some("1.1") => {
                    return Err(at_line(
                        self.cursor.line,
                        "found incompatible YAML document",
                    ));
                }
                (Some("%TAG"), handle, Some(prefix)) => {
                    self.tag_prefixes.insert(handle, prefix);
                }
                _ => {}
            }
            self.cursor.skip(false)?;
        }
        if self.cursor.is_at_marker() && self.cursor.peek() == b'-' {
            self.cursor.at += 3;
        }
        Ok(())
    }

    fn block(&mut self, parent: isize, after: After) -> Parsed<Node> {
        // Properties on earlier lines belong to the whole node, and those on its first line to a mapping's first key.
        let mut outer = Properties::default();
        let content = loop {
            self.cursor.skip(false)?;
            if self.is_outside(parent, after) {
                break Content::Plain(String::new());
            }
            let start = self.cursor;
            let may_open = start.is_first() || after != After::Key;
            let own = self.properties()?;
            if self.cursor.is_at_line_end() {
                outer = outer.or(own);
                continue;
            }
            if let Some(error) = self.misplaced(may_open && self.cursor.at == start.at) {
                return Err(error);
            }
            if start.is_at(b'-') {
                break self.sequence(start.column(), start.column() == parent)?;
            }
            if start.is_at(b'?') {
                break self.mapping(start.column(), None)?;
            }
            let content = match self.cursor.peek() {
                b'|' | b'>' => Content::Quoted(scalars::block(&mut self.cursor, parent)?),
                _ => self.inline(parent, false, own)?,
            };
            if self.cursor.is_first() || !self.has_colon(start, may_open)? {
                outer = outer.or(own);
                break content;
            }
            let key = self.finish(own, content)?;
            break self.mapping(start.column(), Some(key))?;
        };
        self.finish(outer, content)
    }

    /// Whether the next token belongs to an enclosing collection. A key's sequence or block scalar needs no indentation.
    fn is_outside(&self, parent: isize, after: After) -> bool {
        let at = &self.cursor;
        let may_align =
            (at.is_at(b'-') && after != After::Dash) || matches!(at.peek(), b'|' | b'>');
        at.is_at_document_end() || (at.is_first() && at.column() + isize::from(may_align) <= parent)
    }

    fn misplaced(&self, may_open: bool) -> Option<String> {
        let what = match self.cursor.peek() {
            _ if may_open || !is_space(self.cursor.ahead(1)) => return None,
            b'-' => "block sequence entries",
            b'?' => "mapping keys",
            _ => return None,
        };
        Some(
            self.cursor
                .error(&format!("{what} are not allowed in this context")),
        )
    }

    /// Whether `:` follows the node that began at `start`, which makes it a key. A key must fit on one line.
    fn has_colon(&mut self, start: Cursor<'_>, may_open: bool) -> Parsed<bool> {
        self.cursor.blanks();
        let found = self.cursor.is_at(b':');
        if found && (!may_open || self.cursor.line != start.line) {
            return Err(self
                .cursor
                .error("mapping values are not allowed in this context"));
        }
        Ok(found)
    }

    /// Whether the collection at `column` has no further token.
    fn has_ended(&mut self, column: isize) -> Parsed<bool> {
        self.cursor.skip(false)?;
        Ok(self.cursor.is_at_document_end()
            || (self.cursor.is_first() && self.cursor.column() < column))
    }

    fn is_aligned(&self, column: isize) -> bool {
        self.cursor.is_first() && self.cursor.column() == column
    }

    /// `shares_column`: the enclosing mapping goes on at the same column.
    fn sequence(&mut self, column: isize, shares_column: bool) -> Parsed<Content> {
        self.enter()?;
        let mut items = Vec::new();
        loop {
            self.cursor.at += 1;
            self.charge_item(items.len())?;
            items.push(self.block(column, After::Dash)?.into_value()?);
            let has_ended = self.has_ended(column)?;
            if self.is_aligned(column) && self.cursor.is_at(b'-') {
                continue;
            }
            if has_ended || shares_column {
                return Ok(self.leave(items.into()));
            }
            return Err(self.cursor.unexpected("'-' indicator"));
        }
    }

    /// `first` is the first key, if it has been read; the cursor is then at its colon.
    fn mapping(&mut self, column: isize, mut first: Option<Node>) -> Parsed<Content> {
        self.enter()?;
        let mut map = Object::new();
        loop {
            let (key, after) = match first.take() {
                Some(key) => (key, Some(After::Key)),
                None => self.key(column)?,
            };
            let (mut line, mut value) = (self.cursor.line, Node::NULL);
            if let Some(after) = after {
                self.cursor.at += 1;
                self.cursor.skip(false)?;
                if !self.is_outside(column, after) {
                    line = self.cursor.line;
                    value = self.block(column, after)?;
                }
            }
            self.insert(&mut map, key, value, line)?;
            if self.has_ended(column)? {
                let map = self.merged(map);
                return Ok(self.leave(map));
            }
            if !self.is_aligned(column) || self.cursor.is_at(b'-') {
                return Err(self.cursor.unexpected("key"));
            }
        }
    }

    /// A key, up to its colon. An explicit key may have none.
    fn key(&mut self, column: isize) -> Parsed<(Node, Option<After>)> {
        if self.cursor.is_at(b'?') {
            self.cursor.at += 1;
            let key = self.block(column, After::Explicit)?;
            self.cursor.skip(false)?;
            let has_value = self.is_aligned(column) && self.cursor.is_at(b':');
            return Ok((key, has_value.then_some(After::Explicit)));
        }
        let start = self.cursor;
        let properties = self.properties()?;
        let content = self.inline(column, false, properties)?;
        if !self.has_colon(start, true)? {
            self.cursor.skip(false)?;
            let unfinished = self.cursor.peek() == END && self.cursor.column() > 0;
            return Err(at_line(
                self.cursor.line + 1 + usize::from(unfinished),
                "could not find expected ':'",
            ));
        }
        Ok((self.finish(properties, content)?, Some(After::Key)))
    }

    /// `line` is the value's. In a request, a merged key replaces an earlier one, and the first of several merged maps wins.
    pub fn insert(&mut self, map: &mut Object, key: Node, value: Node, line: usize) -> Parsed<()> {
        self.charge_item(map.len())?;
        let value = value.into_value()?;
        if !matches!(key, Node::Merge) {
            let (key, is_string) = key.into_key()?;
            self.set(map, key, is_string, value, line);
            return match self.repeated.first() {
                Some(repeated) if self.cursor.is_in_file() => Err(format!("yaml: {repeated}")),
                _ => Ok(()),
            };
        }
        let sources = match value {
            Value::Array(sources) => sources,
            Value::Null if self.cursor.is_in_file() => Vec::new(),
            one => vec![one],
        };
        let mut maps = Vec::new();
        for source in sources {
            let Value::Object(source) = source else {
                return Err(
                    "yaml: map merge requires map or sequence of maps as the value".to_owned(),
                );
            };
            self.budget.charge_copy(source.len() * NODE_BYTES, 0)?;
            maps.push(source);
        }
        if self.cursor.is_in_file() {
            self.merges.entry(self.depth).or_default().extend(maps);
        } else {
            for (key, value) in maps.into_iter().rev().flatten() {
                self.set(map, key, true, value, line);
            }
        }
        Ok(())
    }

    /// Ends a mapping. In a file, merged keys follow its own and never replace them.
    pub fn merged(&mut self, mut map: Object) -> Value {
        let sources = self.merges.remove(&self.depth).unwrap_or_default();
        for (key, value) in sources.into_iter().flatten() {
            map.entry(key).or_insert(value);
        }
        map.into()
    }

    fn set(&mut self, map: &mut Object, key: String, is_string: bool, value: Value, line: usize) {
        if map.contains_key(&key) && self.repeated.len() < MAX_STRICT_ERRORS {
            let shown = if is_string {
                go_quote(&key)
            } else {
                key.clone()
            };
            self.repeated
                .push(format!("line {}: key {shown} already set in map", line + 1));
        }
        map.insert(key, value);
    }

    pub fn enter(&mut self) -> Parsed<()> {
        self.depth += 1;
        self.check_depth(0)
    }

    pub fn leave(&mut self, collection: Value) -> Content {
        self.depth -= 1;
        Content::Done(Node::Value(collection))
    }

    fn check_depth(&self, below: usize) -> Parsed<()> {
        if self.depth + below > MAX_DEPTH {
            return Err(self
                .cursor
                .error(&format!("exceeded max depth of {MAX_DEPTH}")));
        }
        Ok(())
    }

    /// The anchor and the tag at the cursor, and the blanks after them.
    pub fn properties(&mut self) -> Parsed<Properties<'a>> {
        let mut properties = Properties::default();
        loop {
            match self.cursor.peek() {
                b'&' if properties.anchor.is_none() => {
                    let name = self.name()?;
                    self.anchors.insert(name, None);
                    properties.anchor = Some(name);
                }
                b'!' if properties.tag.is_none() => {
                    properties.tag = Some(self.cursor.take_while(|at| !is_space(at.peek())));
                }
                _ => return Ok(properties),
            }
            self.cursor.blanks();
        }
    }

    /// The name after `&` or `*`.
    fn name(&mut self) -> Parsed<&'a str> {
        self.cursor.at += 1;
        let name = self.cursor.take_while(|at| match at.peek() {
            byte if at.is_in_file() => {
                !(is_space(byte) || b",[]{}".contains(&byte) || at.is_at(b':'))
            }
            byte => byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'),
        });
        let next = self.cursor.peek();
        if name.is_empty() || !(is_space(next) || b"?:,]}%@`".contains(&next)) {
            return Err(self
                .cursor
                .error("did not find expected alphabetic or numeric character"));
        }
        Ok(name)
    }

    pub fn alias(&mut self) -> Parsed<Node> {
        let name = self.name()?;
        let node = match self.anchors.get(name) {
            None => return Err(format!("yaml: unknown anchor '{name}' referenced")),
            Some(None) => return Err(format!("yaml: anchor '{name}' value contains itself")),
            Some(Some(node)) => node.clone(),
        };
        self.check_depth(self.charge_copy(&node)?)?;
        Ok(node)
    }

    pub fn finish(&mut self, properties: Properties<'a>, content: Content) -> Parsed<Node> {
        let node = match (content, properties.tag) {
            (Content::Done(node), _) => node,
            (Content::Plain(text) | Content::Quoted(text), Some(tag)) => {
                resolve::tagged(&self.standard_tag(tag), text, self.cursor.dialect)?
            }
            (Content::Plain(text), None) => resolve::untagged(text, self.cursor.dialect),
            (Content::Quoted(text), None) => Node::Value(text.into()),
        };
        if let Some(name) = properties.anchor {
            self.charge_copy(&node)?;
            self.anchors.insert(name, Some(node.clone()));
        }
        Ok(node)
    }

    /// A tag as it would be written without `%TAG` directives. Any that is not YAML's own becomes `!`.
    fn standard_tag(&self, tag: &str) -> String {
        let (handle, name) = tag.split_at(tag.rfind('!').map_or(0, |at| at + 1));
        match self.tag_prefixes.get(handle) {
            None => tag.to_owned(),
            Some(&"tag:yaml.org,2002:") => format!("!!{name}"),
            Some(_) => "!".to_owned(),
        }
    }

    /// For one more item of a collection that has `count`.
    pub fn charge_item(&self, count: usize) -> Parsed<()> {
        let first = if count == 0 { weight::COLLECTION } else { 0 };
        self.budget.charge(first + weight::ITEM)
    }

    /// Returns how many collections deep the node is.
    fn charge_copy(&self, node: &Node) -> Parsed<usize> {
        let ((bytes, height), weight) = match node {
            Node::Value(value) => (measure(value), weight::of(value)),
            Node::Spelled(text, _) => ((NODE_BYTES + text.len(), 0), text.len()),
            Node::Float(_) | Node::Merge => ((NODE_BYTES, 0), 0),
        };
        self.budget.charge_copy(bytes, weight).map(|()| height)
    }
}

impl Properties<'_> {
    fn or(self, other: Self) -> Self {
        Self {
            anchor: self.anchor.or(other.anchor),
            tag: self.tag.or(other.tag),
        }
    }
}

/// The cost of a copy, and how many collections deep the node is.
fn measure(value: &Value) -> (usize, usize) {
    let add = |(bytes, height): (usize, usize), key: usize, child: &Value| {
        let (more, below) = measure(child);
        (bytes + key + more, height.max(below + 1))
    };
    match value {
        Value::String(text) => (NODE_BYTES + text.len(), 0),
        Value::Array(items) => items
            .iter()
            .fold((NODE_BYTES, 1), |sum, item| add(sum, 0, item)),
        Value::Object(map) => map.iter().fold((NODE_BYTES, 1), |sum, (key, value)| {
            add(sum, NODE_BYTES + key.len(), value)
        }),
        _ => (NODE_BYTES, 0),
    }
}
