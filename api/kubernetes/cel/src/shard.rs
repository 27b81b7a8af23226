//! The `shardSelector` of a list or a watch (KEP-5866): ranges of the hash of an object's uid or namespace.
//!
//! It has CEL's syntax, but is never evaluated: `shardRange(object.metadata.uid, '0x0000000000000000', '0x8000000000000000') || …`.
//! The texts of its errors are Kubernetes'.

use super::parse::parse;
use cel_parser::common::ast::{CallExpr, Expr, LiteralValue, operators};
use std::fmt;
use std::ops::Range;

const FUNCTION: &str = "shardRange";
const DIGITS: usize = 16;
/// The end of the last shard, and the only bound with more digits.
const END: &str = "0x10000000000000000";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    Uid,
    Namespace,
}

impl Field {
    fn path(self) -> &'static str {
        match self {
            Self::Uid => "object.metadata.uid",
            Self::Namespace => "object.metadata.namespace",
        }
    }
}

/// It prints in the form that a list's `shardInfo` has, and that client-go compares with its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardSelector {
    pub field: Field,
    ranges: Vec<Range<u128>>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShardError {
    #[error("empty shard selector is not allowed; omit the parameter for unfiltered lists")]
    Empty,
    #[error("CEL parse error: {0}")]
    Syntax(String),
    #[error("unexpected expression kind {0}; expected shardRange() call or || operator")]
    NotACall(u8),
    #[error("unsupported function {0:?}; only shardRange() and || are allowed")]
    Function(String),
    #[error("shardRange() requires exactly 3 arguments, got {0}")]
    ArgumentCount(usize),
    #[error(
        "shardRange() first argument: expected field path (e.g. object.metadata.uid), got expression kind {0}"
    )]
    NotAPath(u8),
    #[error(
        "unsupported field path {0:?}; supported: object.metadata.uid, object.metadata.namespace"
    )]
    Path(String),
    #[error("all shard ranges must use the same field, got {:?} and {:?}", .first.path(), .other.path())]
    MixedFields { first: Field, other: Field },
    #[error("{argument}{fault}")]
    Bound {
        argument: &'static str,
        fault: BoundError,
    },
    #[error("shard range start {start:#018x} must be less than end {end:#018x}")]
    EmptyRange { start: u128, end: u128 },
}

/// Each text follows the name of the argument.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BoundError {
    #[error(" must be a string literal (e.g. '0xff'), got expression kind {0}")]
    NotALiteral(u8),
    #[error(" must be a string literal, got {0}")]
    NotAString(&'static str),
    #[error(" must have '0x' prefix, got {0:?}")]
    NoPrefix(String),
    #[error(": hex value is required after '0x'")]
    NoDigits,
    #[error(": hex value too long ({count} chars, max 17): {digits:?}")]
    TooLong { count: usize, digits: String },
    #[error(": invalid hex character {character:?} in {text:?}")]
    Digit { character: String, text: String },
    #[error(": 17-digit hex value must be '0x10000000000000000' (2^64), got {0:?}")]
    BeyondEnd(String),
    #[error(" must be a 0x-prefixed 16-digit hex value, got {text:?} (did you mean {padded:?}?)")]
    TooShort { text: String, padded: String },
}

impl ShardSelector {
    pub fn parse(source: &str) -> Result<Self, ShardError> {
        let source = source.trim();
        if source.is_empty() {
            return Err(ShardError::Empty);
        }

        let tree = parse(source).map_err(ShardError::Syntax)?;
        let mut terms = Vec::new();
        collect_terms(&tree.expr, &mut terms)?;

        let first = terms.first().ok_or(ShardError::Empty)?.field;
        if let Some(other) = terms.iter().map(|it| it.field).find(|it| *it != first) {
            return Err(ShardError::MixedFields { first, other });
        }
        Ok(Self {
            field: first,
            ranges: terms.into_iter().map(|term| term.range).collect(),
        })
    }

    /// Whether an object is in the shard, given the value of its `field`.
    pub fn contains(&self, value: &str) -> bool {
        let hash = u128::from(fnv_1a(value));
        self.ranges.iter().any(|range| range.contains(&hash))
    }
}

impl fmt::Display for ShardSelector {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.field.path();
        for (index, Range { start, end }) in self.ranges.iter().enumerate() {
            let or = if index > 0 { " || " } else { "" };
            write!(
                formatter,
                "{or}{FUNCTION}({path}, '{start:#018x}', '{end:#018x}')"
            )?;
        }
        Ok(())
    }
}

/// Clients compute the same hash, so it can never change.
fn fnv_1a(value: &str) -> u64 {
    value.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// One call of `shardRange`.
struct Term {
    field: Field,
    range: Range<u128>,
}

/// The parser bounds the depth of the tree.
fn collect_terms(expression: &Expr, terms: &mut Vec<Term>) -> Result<(), ShardError> {
    let Expr::Call(call) = expression else {
        return Err(ShardError::NotACall(kind(expression)));
    };

    match call.func_name.as_str() {
        operators::LOGICAL_OR => {
            for operand in &call.args {
                collect_terms(&operand.expr, terms)?;
            }
        }
        FUNCTION => terms.push(term(call)?),
        other => return Err(ShardError::Function(other.to_owned())),
    }
    Ok(())
}

fn term(call: &CallExpr) -> Result<Term, ShardError> {
    let [field, start, end] = call.args.as_slice() else {
        return Err(ShardError::ArgumentCount(call.args.len()));
    };

    let path = path(&field.expr)?;
    let mut fields = [Field::Uid, Field::Namespace].into_iter();
    let Some(field) = fields.find(|field| field.path() == path) else {
        return Err(ShardError::Path(path));
    };

    let read = |argument: &'static str, expression: &Expr| {
        bound(expression).map_err(|fault| ShardError::Bound { argument, fault })
    };
    let start = read("hexStart", &start.expr)?;
    let end = read("hexEnd", &end.expr)?;
    if start >= end {
        return Err(ShardError::EmptyRange { start, end });
    }
    Ok(Term {
        field,
        range: start..end,
    })
}

fn path(expression: &Expr) -> Result<String, ShardError> {
    match expression {
        Expr::Ident(name) => Ok(name.clone()),
        Expr::Select(select) if !select.test => {
            Ok(format!("{}.{}", path(&select.operand.expr)?, select.field))
        }
        other => Err(ShardError::NotAPath(kind(other))),
    }
}

fn bound(expression: &Expr) -> Result<u128, BoundError> {
    let Expr::Literal(literal) = expression else {
        return Err(BoundError::NotALiteral(kind(expression)));
    };

    let go_type = match literal {
        LiteralValue::String(text) => return hexadecimal(text.inner()),
        LiteralValue::Boolean(_) => "bool",
        LiteralValue::Bytes(_) => "[]uint8",
        LiteralValue::Double(_) => "float64",
        LiteralValue::Int(_) => "int64",
        LiteralValue::Null => "structpb.NullValue",
        LiteralValue::UInt(_) => "uint64",
    };
    Err(BoundError::NotAString(go_type))
}

fn hexadecimal(text: &str) -> Result<u128, BoundError> {
    let Some(digits) = text.strip_prefix("0x") else {
        return Err(BoundError::NoPrefix(text.to_owned()));
    };
    let count = digits.len();
    if count > DIGITS + 1 {
        let digits = digits.to_owned();
        return Err(BoundError::TooLong { count, digits });
    }

    let mut value = 0;
    for character in digits.chars() {
        let digit = character.to_digit(16).filter(|_| !character.is_uppercase());
        let digit = digit.ok_or_else(|| BoundError::Digit {
            character: character.to_string(),
            text: text.to_owned(),
        })?;
        value = value * 16 + u128::from(digit);
    }

    match count {
        0 => Err(BoundError::NoDigits),
        1..DIGITS => Err(BoundError::TooShort {
            text: text.to_owned(),
            padded: format!("{value:#018x}"),
        }),
        _ if count == DIGITS || text == END => Ok(value),
        _ => Err(BoundError::BeyondEnd(text.to_owned())),
    }
}

/// cel-go's number for a kind of expression. Kubernetes parses without macros, so their expansions count as calls.
fn kind(expression: &Expr) -> u8 {
    match expression {
        Expr::Unspecified => 0,
        Expr::Call(_) | Expr::Comprehension(_) => 1,
        Expr::Select(select) if select.test => 1,
        Expr::Ident(_) => 3,
        Expr::List(_) => 4,
        Expr::Literal(_) => 5,
        Expr::Map(_) => 6,
        Expr::Select(_) => 7,
        Expr::Struct(_) => 8,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ZERO: &str = "'0x0000000000000000'";
    const HALF: &str = "'0x8000000000000000'";

    fn by_uid(start: &str, end: &str) -> String {
        format!("shardRange(object.metadata.uid, {start}, {end})")
    }

    #[test]
    fn a_range_has_its_start_and_not_its_end() {
        // FNV's published test vectors.
        for (value, hash) in [
            ("", 0xcbf2_9ce4_8422_2325_u128),
            ("a", 0xaf63_dc4c_8601_ec8c),
            ("foobar", 0x8594_4171_f739_67e8),
        ] {
            let range = |start: u128, end: u128| {
                by_uid(&format!("'{start:#018x}'"), &format!("'{end:#018x}'"))
            };
            let contains = |source: String| ShardSelector::parse(&source).unwrap().contains(value);
            let (below, above) = (range(0, hash), range(hash + 1, 1 << 64));
            assert!(contains(range(hash, hash + 1)), "{value}");
            assert!(contains(format!("{below} || {}", range(hash, 1 << 64))));
            assert!(!contains(format!("{below} || {above}")), "{value}");
        }
    }

    #[test]
    fn a_selector_prints_in_one_form() {
        let (lower, upper) = (by_uid(ZERO, HALF), by_uid(HALF, &format!("'{END}'")));
        let loose = format!(" ({}) ||\n{lower}||{upper} ", upper.replace(", ", ","));
        let printed = ShardSelector::parse(&loose.replace('\'', "\"")).unwrap();
        assert_eq!(
            printed.to_string(),
            format!("{upper} || {lower} || {upper}")
        );
    }

    #[test]
    #[rustfmt::skip]
    fn each_fault_is_named() {
        let good = by_uid(ZERO, HALF);
        for (source, expected) in [
            (" ".to_owned(), "empty shard selector"),
            ("shardRange(".to_owned(), "CEL parse error: "),
            (format!("{}{good}{}", "(".repeat(300), ")".repeat(300)), "recursion limit exceeded"),
            ("true".to_owned(), "unexpected expression kind 5;"),
            (format!("{good} && {good}"), r#"unsupported function "_&&_";"#),
            (format!("{good} || other()"), r#"unsupported function "other";"#),
            ("shardRange(object.metadata.uid)".to_owned(), "exactly 3 arguments, got 1"),
            (good.replace("uid", "name"), r#"unsupported field path "object.metadata.name";"#),
            (good.replace("object.metadata.uid", "has(object.metadata.uid)"), "first argument: expected field path"),
            (format!("{good} || {}", good.replace("uid", "namespace")), r#"same field, got "object.metadata.uid" and "object.metadata.namespace""#),
            (by_uid("start", HALF), "hexStart must be a string literal (e.g. '0xff'), got expression kind 3"),
            (by_uid(ZERO, "8"), "hexEnd must be a string literal, got int64"),
            (by_uid("'00'", HALF), r#"hexStart must have '0x' prefix, got "00""#),
            (by_uid("'0x'", HALF), "hexStart: hex value is required"),
            (by_uid(ZERO, "'0x100000000000000000'"), "hexEnd: hex value too long (18 chars, max 17)"),
            (by_uid(ZERO, "'0xA000000000000000'"), r#"hexEnd: invalid hex character "A" in "0xA000000000000000""#),
            (by_uid(ZERO, "'0x10000000000000001'"), "hexEnd: 17-digit hex value must be"),
            (by_uid(ZERO, "'0xff'"), r#"got "0xff" (did you mean "0x00000000000000ff"?)"#),
            (by_uid(HALF, HALF), "start 0x8000000000000000 must be less than end 0x8000000000000000"),
        ] {
            let message = ShardSelector::parse(&source).unwrap_err().to_string();
            assert!(message.contains(expected), "{source}: {message}");
        }
    }
}
