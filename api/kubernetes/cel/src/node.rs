//! The tree of a checked expression. Variables are resolved to slots, functions to libraries, and macros to nodes of their own.

use super::budget::Budget;
use super::value::{Outcome, Value};

/// Calls a library's function by name. A receiver is the first argument.
pub(super) type Implementation = for<'a> fn(&str, &[Value<'a>], &mut Budget) -> Outcome<'a>;

#[derive(Debug)]
pub(super) enum Node {
    Constant(Constant),
    /// The environment's variables come first, then those of the enclosing macros.
    Variable(usize),
    /// A field or an index: the operand and the key.
    Access(Access, Box<[Node; 2]>),
    /// `||` is decided by true, and `&&` by false.
    Logical(bool, Box<[Node; 2]>),
    Conditional(Box<[Node; 3]>),
    /// The libraries are those with an overload that may fit.
    Call(&'static str, Vec<Implementation>, Vec<Node>),
    List(Vec<Element>),
    Map(Vec<(Node, Element)>),
    Loop(Box<Loop>),
    /// Evaluates the second node with the first one's value in a new slot.
    Bind(Binding, Box<[Node; 2]>),
    /// `or`, or with true `orValue`. The alternative is evaluated only if it is needed.
    Otherwise(bool, Box<[Node; 2]>),
}

#[derive(Debug)]
pub(super) enum Constant {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(String),
    Bytes(Vec<u8>),
    Type(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Access {
    /// `a.b`, `a[b]`
    Required,
    /// `a.?b`, `a[?b]`
    Optional,
    /// `has(a.b)`
    Test,
}

/// In a list or map literal. An optional one (`[?a]`) is left out if it has no value.
#[derive(Debug)]
pub(super) struct Element {
    pub node: Node,
    pub optional: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Binding {
    /// `cel.bind`
    Plain,
    OptMap,
    OptFlatMap,
}

#[derive(Debug)]
pub(super) struct Loop {
    pub fold: Fold,
    pub range: Node,
    /// It binds the index or key and the value. Otherwise it binds a list's element or a map's key.
    pub two_variables: bool,
    pub filter: Option<Node>,
    pub body: Node,
}

/// What a loop makes of the values of its body.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fold {
    All,
    Exists,
    ExistsOne,
    List,
    Map,
    MapEntries,
    SortBy,
}
