//! Kubernetes' list library, and cel-go's extensions for lists and sets.

use super::operators::arithmetic;
use crate::budget::{Budget, ELEMENT};
use crate::compare::{compare, contains, equal, order};
use crate::error::{Error, failed};
use crate::value::{List, Outcome, Value};
use std::cmp::Ordering;

pub(super) const SIGNATURES: &[&str] = &[
    "isSorted(self list<T>) -> bool for int uint double bool duration timestamp string bytes",
    "min max(self list<T>) -> T for int uint double bool duration timestamp string bytes",
    "sort(self list<T>) -> list<T> for int uint double bool duration timestamp string bytes",
    "sum(self list<T>) -> T for int uint double duration",
    "indexOf lastIndexOf(self list<A>, A) -> int",
    "includes(self dyn, dyn) -> bool",
    "slice(self list<A>, int, int) -> list<A>",
    "reverse distinct(self list<A>) -> list<A>",
    "flatten(self list<list<A>>) -> list<A>",
    "flatten(self list<dyn>, int) -> list<dyn>",
    "lists.range(int) -> list<int>",
    "sets.contains sets.equivalent sets.intersects(list<A>, list<A>) -> bool",
];

pub(super) fn call<'a>(name: &str, arguments: &[Value<'a>], budget: &mut Budget) -> Outcome<'a> {
    use Value::{Bool, Int};
    let (list, rest) = match arguments {
        [Int(count)] if name == "lists.range" => {
            budget.charge_each(usize::try_from(*count).unwrap_or(0), ELEMENT)?;
            return Ok(Value::list((0..*count).map(Int).collect()));
        }
        [Value::List(list), rest @ ..] => (list, rest),
        // A device's attribute may be one value or a list.
        [single, wanted] if name == "includes" => return Ok(Bool(equal(single, wanted, budget)?)),
        _ => return Err(Error::NoOverload),
    };
    Ok(match (name, rest) {
        ("isSorted", []) => Bool(is_sorted(&list.to_vec(budget)?, budget)?),
        ("min", []) => extreme(name, list, Ordering::Less, budget)?,
        ("max", []) => extreme(name, list, Ordering::Greater, budget)?,
        ("sum", [] | [Value::Type(_)]) => {
            let mut values = list.to_vec(budget)?.into_iter();
            let first = values.next().unwrap_or(match rest {
                [Value::Type("uint")] => Value::Uint(0),
                [Value::Type("double")] => Value::Double(0.0),
                [Value::Type("duration")] => Value::Duration(0),
                _ => Int(0),
            });
            values.try_fold(first, |sum, value| arithmetic("_+_", &sum, &value))?
        }
        ("sort", []) => {
            let values = list.to_vec(budget)?.into_iter();
            sort_by_key(values.map(|value| (value.clone(), value)).collect(), budget)?
        }
        ("includes", [wanted]) => Bool(contains(list, wanted, budget)?),
        ("indexOf", [wanted]) => find(list, wanted, 0..list.len(), budget)?,
        ("lastIndexOf", [wanted]) => find(list, wanted, (0..list.len()).rev(), budget)?,
        ("slice", [Int(start), Int(end)]) => slice(list, *start, *end, budget)?,
        ("reverse", []) => Value::list(list.to_vec(budget)?.into_iter().rev().collect()),
        ("distinct", []) => distinct(list, budget)?,
        ("flatten", [Int(..0)]) => return Err(failed("level must be non-negative")),
        ("flatten", [] | [Int(_)]) => {
            let levels = rest.first().and_then(Value::whole_number).unwrap_or(1);
            let mut values = Vec::new();
            flatten(list, levels, &mut values, budget)?;
            Value::list(values)
        }
        ("sets.contains", [Value::List(other)]) => Bool(!has_any(other, list, false, budget)?),
        ("sets.intersects", [Value::List(other)]) => Bool(has_any(other, list, true, budget)?),
        ("sets.equivalent", [Value::List(other)]) => {
            Bool(!has_any(other, list, false, budget)? && !has_any(list, other, false, budget)?)
        }
        _ => return Err(Error::NoOverload),
    })
}

/// Sorts pairs of a key and an element. The keys must be of one ordered type.
pub(crate) fn sort_by_key<'a>(
    mut pairs: Vec<(Value<'a>, Value<'a>)>,
    budget: &mut Budget,
) -> Outcome<'a> {
    let rounds = pairs.len().max(1).ilog2() as usize + 1;
    for (key, _) in &pairs {
        if key.type_name() != pairs[0].0.type_name() {
            return Err(failed("list elements must have the same type"));
        }
        if !matches!(order(key, key), Ok(Some(_))) {
            return Err(failed("list elements must be comparable"));
        }
        // The comparisons are paid for in advance, because the sort cannot be interrupted.
        budget.charge(ELEMENT + rounds)?;
        budget.charge_scan(key.text_bytes() * (rounds + 1))?;
    }
    pairs.sort_by(|(a, _), (b, _)| order(a, b).ok().flatten().unwrap_or(Ordering::Equal));
    Ok(Value::list(
        pairs.into_iter().map(|(_, value)| value).collect(),
    ))
}

fn is_sorted(values: &[Value], budget: &mut Budget) -> Result<bool, Error> {
    for [first, second] in values.array_windows() {
        if compare(first, second, budget)? == Some(Ordering::Greater) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn extreme<'a>(name: &str, list: &List<'a>, better: Ordering, budget: &mut Budget) -> Outcome<'a> {
    let mut values = list.to_vec(budget)?.into_iter();
    let first = values.next();
    let first = first.ok_or_else(|| failed(format!("{name} called on empty list")))?;
    values.try_fold(first, |best, value| {
        let is_better = compare(&value, &best, budget)? == Some(better);
        Ok(if is_better { value } else { best })
    })
}

fn find<'a>(
    list: &List,
    wanted: &Value,
    indexes: impl Iterator<Item = usize>,
    budget: &mut Budget,
) -> Outcome<'a> {
    for index in indexes {
        if equal(&list.get(index, budget)?, wanted, budget)? {
            return Ok(Value::Int(index as i64));
        }
    }
    Ok(Value::Int(-1))
}

fn slice<'a>(list: &List<'a>, start: i64, end: i64, budget: &mut Budget) -> Outcome<'a> {
    let cause = if start < 0 || end < 0 {
        "negative indexes not supported".to_owned()
    } else if start > end {
        "start index must be less than or equal to end index".to_owned()
    } else if end > list.len() as i64 {
        format!("list is length {}", list.len())
    } else {
        budget.charge_each((end - start) as usize, ELEMENT)?;
        let values = (start..end).map(|index| list.get(index as usize, budget));
        return values.collect::<Result<_, _>>().map(Value::list);
    };
    Err(failed(format!("cannot slice({start}, {end}), {cause}")))
}

fn distinct<'a>(list: &List<'a>, budget: &mut Budget) -> Outcome<'a> {
    let mut kept = Vec::new();
    'values: for value in list.to_vec(budget)? {
        budget.charge(kept.len())?;
        for earlier in &kept {
            if equal(earlier, &value, budget)? {
                continue 'values;
            }
        }
        kept.push(value);
    }
    Ok(Value::list(kept))
}

fn flatten<'a>(
    list: &List<'a>,
    levels: i128,
    values: &mut Vec<Value<'a>>,
    budget: &mut Budget,
) -> Result<(), Error> {
    for value in list.to_vec(budget)? {
        match value {
            Value::List(inner) if levels > 0 => flatten(&inner, levels - 1, values, budget)?,
            value => values.push(value),
        }
    }
    Ok(())
}

/// Whether an element of `list` is in `other`, or with `inside` false, whether one is not.
fn has_any(list: &List, other: &List, inside: bool, budget: &mut Budget) -> Result<bool, Error> {
    for index in 0..list.len() {
        if contains(other, &list.get(index, budget)?, budget)? == inside {
            return Ok(true);
        }
    }
    Ok(false)
}
