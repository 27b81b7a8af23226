//! The JSONPath of printer columns, in the dialect of Kubernetes' client-go: `.status.conditions[?(@.type=="Ready")].status`.
//!
//! A missing field selects nothing. An index out of range, or a comparison of different types, is an error, which also gives no value.

use serde_json::Value;
use std::cmp::Ordering;

/// The most values that one evaluation looks at. Unions and `..` can multiply them.
const VISITS_MAX: usize = 100_000;
/// The longest path that is parsed, which also bounds the nesting of filters and unions.
const PATH_BYTES_MAX: usize = 1024;

#[derive(Debug)]
pub(super) struct JsonPath(Vec<Step>);

#[derive(Debug)]
enum Step {
    Field(String),
    /// `.*`
    Wildcard,
    /// `..`
    Descendants,
    /// `[1]`
    Index(i64),
    /// `[start:end:step]`, or `[*]`
    Slice([Option<i64>; 3]),
    /// `[0,2]`
    Union(Vec<JsonPath>),
    /// `[?(@.a)]`, or with an operator and a right side, `[?(@.a > 1)]`
    Filter(JsonPath, Option<(&'static [Ordering], JsonPath)>),
    Literal(Value),
}

impl JsonPath {
    pub(super) fn parse(text: &str) -> Option<Self> {
        if text.len() > PATH_BYTES_MAX {
            return None;
        }
        let (mut steps, mut rest) = (Vec::new(), text);
        loop {
            rest = rest.trim_start_matches([' ', '\t', '@', '$']);
            if rest.is_empty() {
                return Some(Self(steps));
            }
            let (step, length) = next_step(rest)?;
            steps.push(step);
            rest = &rest[length..];
        }
    }

    pub(super) fn first<'a>(&'a self, object: &'a Value) -> Option<&'a Value> {
        self.select(vec![object], &mut { VISITS_MAX })?
            .first()
            .copied()
    }

    /// None for an error.
    fn select<'a>(
        &'a self,
        mut values: Vec<&'a Value>,
        budget: &mut usize,
    ) -> Option<Vec<&'a Value>> {
        for step in &self.0 {
            let mut next = Vec::new();
            for value in values {
                let before = next.len();
                step.select(value, &mut next, budget)?;
                *budget = budget.checked_sub(1 + next.len() - before)?;
            }
            values = next;
        }
        Some(values)
    }
}

impl Step {
    fn select<'a>(
        &'a self,
        value: &'a Value,
        out: &mut Vec<&'a Value>,
        budget: &mut usize,
    ) -> Option<()> {
        match self {
            Self::Field(name) => out.extend(value.get(name)),
            Self::Literal(literal) => out.push(literal),
            Self::Wildcard => out.extend(children(value)),
            Self::Descendants => {
                let mut open = vec![value];
                while let Some(value) = open.pop() {
                    out.push(value);
                    open.extend(children(value).rev());
                }
            }
            Self::Index(_) | Self::Slice(_) if value.is_null() => {}
            Self::Index(index) => {
                let items = value.as_array()?;
                out.push(items.get(position(*index, items.len())?)?);
            }
            Self::Slice([start, end, step]) => {
                let items = value.as_array()?;
                let start = position(start.unwrap_or(0), items.len())?;
                let end = end.map_or(Some(items.len()), |end| position(end, items.len()))?;
                let step = usize::try_from(step.unwrap_or(1))
                    .ok()
                    .filter(|step| *step > 0)?;
                out.extend(items.get(start..end)?.iter().step_by(step));
            }
            Self::Union(paths) => {
                for path in paths {
                    out.extend(path.select(vec![value], budget)?);
                }
            }
            Self::Filter(left, comparison) => {
                for item in value.as_array()? {
                    *budget = budget.checked_sub(1)?;
                    let left = left.select(vec![item], budget)?;
                    let passes = match comparison {
                        None => !left.is_empty(),
                        Some((accepted, right)) => {
                            match (&left[..], &right.select(vec![item], budget)?[..]) {
                                ([], _) | (_, []) => false,
                                ([left], [right]) => accepted.contains(&compare(left, right)?),
                                _ => return None,
                            }
                        }
                    };
                    out.extend(passes.then_some(item));
                }
            }
        }
        Some(())
    }
}

fn children(value: &Value) -> impl DoubleEndedIterator<Item = &Value> {
    let fields = value
        .as_object()
        .into_iter()
        .flat_map(|fields| fields.values());
    fields.chain(value.as_array().into_iter().flatten())
}

/// A negative index counts from the end.
fn position(index: i64, length: usize) -> Option<usize> {
    let distance = usize::try_from(index.unsigned_abs()).ok()?;
    if index < 0 {
        length.checked_sub(distance)
    } else {
        Some(distance)
    }
}

fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    match (left, right) {
        (Value::String(left), Value::String(right)) => Some(left.cmp(right)),
        (Value::Bool(left), Value::Bool(right)) => Some(left.cmp(right)),
        _ => left.as_f64()?.partial_cmp(&right.as_f64()?),
    }
}

/// The first step of a text, and its length.
fn next_step(text: &str) -> Option<(Step, usize)> {
    if let Some(rest) = text.strip_prefix("..") {
        // In `..name` the second dot also starts the field.
        let names_field = rest.starts_with(|c: char| c.is_alphanumeric() || c == '_');
        Some((Step::Descendants, if names_field { 1 } else { 2 }))
    } else if let Some(rest) = text.strip_prefix('.') {
        let length =
            unescaped(rest, |c| c.is_whitespace() || ".,[]$@{}".contains(c)).unwrap_or(rest.len());
        let step = match &rest[..length] {
            "*" => Step::Wildcard,
            name => Step::Field(name.replace('\\', "")),
        };
        Some((step, 1 + length))
    } else if let Some(rest) = text.strip_prefix("[?(") {
        let length = outside_quotes(rest, &[')']).filter(|end| rest[*end..].starts_with(")]"))?;
        Some((filter(&rest[..length])?, length + 5))
    } else if let Some(rest) = text.strip_prefix('[') {
        let (inside, _) = rest.split_once(']')?;
        let parts = inside.split(',').map(|part| subscript(part.trim()));
        Some((Step::Union(parts.collect::<Option<_>>()?), inside.len() + 2))
    } else if let Some(quote) = text.chars().next().filter(|c| matches!(c, '"' | '\'')) {
        let length = unescaped(&text[1..], |c| c == quote)?;
        let literal = text[1..=length].replace(&format!("\\{quote}"), &quote.to_string());
        Some((Step::Literal(literal.into()), length + 2))
    } else {
        let word = text.split(char::is_whitespace).next()?;
        let literal = word.parse().map(Value::Bool).ok();
        Some((
            Step::Literal(literal.or_else(|| word.parse::<f64>().ok().map(Value::from))?),
            word.len(),
        ))
    }
}

/// `*`, `'name'`, `1` or `1:3`
fn subscript(text: &str) -> Option<JsonPath> {
    if let Some(name) = text
        .strip_prefix('\'')
        .and_then(|rest| rest.strip_suffix('\''))
    {
        return JsonPath::parse(&format!(".{name}"));
    }
    let step = if text == "*" {
        Step::Slice([None; 3])
    } else if text.contains(':') {
        let mut bounds = [None; 3];
        for (index, bound) in text
            .split(':')
            .enumerate()
            .filter(|(_, bound)| !bound.is_empty())
        {
            *bounds.get_mut(index)? = Some(bound.parse().ok()?);
        }
        Step::Slice(bounds)
    } else {
        Step::Index(text.parse().ok()?)
    };
    Some(JsonPath(vec![step]))
}

fn filter(text: &str) -> Option<Step> {
    use Ordering::{Equal, Greater, Less};
    const OPERATORS: [(&str, &[Ordering]); 6] = [
        ("==", &[Equal]),
        ("!=", &[Less, Greater]),
        ("<=", &[Less, Equal]),
        (">=", &[Greater, Equal]),
        ("<", &[Less]),
        (">", &[Greater]),
    ];
    let Some(at) = outside_quotes(text, &['!', '<', '>', '=']) else {
        return Some(Step::Filter(JsonPath::parse(text)?, None));
    };
    let (operator, accepted) = OPERATORS
        .into_iter()
        .find(|(operator, _)| text[at..].starts_with(operator))?;
    let right = JsonPath::parse(&text[at + operator.len()..])?;
    Some(Step::Filter(
        JsonPath::parse(&text[..at])?,
        Some((accepted, right)),
    ))
}

/// The position of the first wanted character that does not follow a backslash.
fn unescaped(text: &str, mut is_wanted: impl FnMut(char) -> bool) -> Option<usize> {
    let mut is_escaped = false;
    text.find(|c| {
        let was_escaped = is_escaped;
        is_escaped = !was_escaped && c == '\\';
        !was_escaped && is_wanted(c)
    })
}

fn outside_quotes(text: &str, wanted: &[char]) -> Option<usize> {
    let mut quote = None;
    unescaped(text, |c| {
        match quote {
            Some(open) if c == open => quote = None,
            None if matches!(c, '"' | '\'') => quote = Some(c),
            _ => {}
        }
        quote.is_none() && wanted.contains(&c)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn paths_select_the_first_match() {
        let object = json!({"labels": {"a.io/b": "x"}, "list": [
            {"type": "A", "n": 1, "on": false},
            {"type": "B)", "n": 2, "on": true, "only": {"deep": 7}},
        ]});
        let rows = [
            (".labels.a\\.io/b", json!("x")),
            (".labels['a\\.io/b']", json!("x")),
            (".labels.*", json!("x")),
            (".list[1].n", json!(2)),
            (".list[-1:].n", json!(2)),
            (".list[*].only.deep", json!(7)),
            (".list[1,0].n", json!(2)),
            ("..deep", json!(7)),
            (".list[?(@.type==\"B)\")].n", json!(2)),
            (".list[?(@.type != 'A')].n", json!(2)),
            (".list[?(@.n >= 2)].type", json!("B)")),
            (".list[?(@.on==true)].n", json!(2)),
            (".list[?(@.only)].n", json!(2)),
            (".list[?(@.type=='')].n", json!(null)),
            (".list[?(@.n=='1')].n", json!(null)),
            (".list[2].n", json!(null)),
            (".missing.n", json!(null)),
        ];
        for (text, expected) in rows {
            let path = JsonPath::parse(text).unwrap();
            assert_eq!(
                path.first(&object).unwrap_or(&Value::Null),
                &expected,
                "{text}"
            );
        }
        for text in [
            ".a[",
            ".a[x]",
            ".a[?(@.b=1)]",
            ".a[?(@.b",
            ".a b",
            ".a[1:2:3:4]",
        ] {
            assert!(JsonPath::parse(text).is_none(), "{text}");
        }
    }

    #[test]
    fn a_path_that_multiplies_values_gives_up() {
        let nested = (0..40).fold(json!(1), |inner, _| json!([inner]));
        let path = JsonPath::parse(&"[0,0]".repeat(40)).unwrap();
        assert_eq!(path.first(&nested), None);
    }
}
