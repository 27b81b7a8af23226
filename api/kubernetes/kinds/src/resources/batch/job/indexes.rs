//! Lists of completion indexes, written like `1,3-5,7`.

use encoding::go::go_quote;
use std::ops::RangeInclusive;

pub(super) type Intervals = Vec<RangeInclusive<i64>>;

/// The intervals must be in increasing order, and below `completions`.
pub(super) fn parse(list: &str, completions: i64) -> Result<Intervals, String> {
    let mut intervals = Intervals::new();
    for fragment in list.split(',').filter(|_| !list.is_empty()) {
        let index = |text: &str| match text.parse::<i64>() {
            Ok(index) if index < completions => Ok(index),
            Ok(_) => Err(format!("too large index: {}", go_quote(text))),
            Err(_) => Err(format!(
                "cannot convert string to integer for index: {}",
                go_quote(text)
            )),
        };
        let interval = match fragment.split_once('-') {
            None => index(fragment)?..=index(fragment)?,
            Some((_, last)) if last.contains('-') => {
                let fragment = go_quote(fragment);
                return Err(format!(
                    "the fragment {fragment} violates the requirement that an index interval can have at most two parts separated by '-'"
                ));
            }
            Some((first, last)) => {
                let (first, last) = (index(first)?, index(last)?);
                increasing(first, last)?;
                first..=last
            }
        };
        if let Some(previous) = intervals.last() {
            increasing(*previous.end(), *interval.start())?;
        }
        intervals.push(interval);
    }
    Ok(intervals)
}

fn increasing(previous: i64, current: i64) -> Result<(), String> {
    if previous < current {
        Ok(())
    } else {
        Err(format!(
            "non-increasing order, previous: {previous}, current: {current}"
        ))
    }
}

pub(super) fn total(intervals: &Intervals) -> i64 {
    intervals
        .iter()
        .map(|interval| interval.end() - interval.start() + 1)
        .sum()
}

/// The lowest index that is in both lists.
pub(super) fn first_shared(a: &Intervals, b: &Intervals) -> Option<i64> {
    a.iter().find_map(|one| {
        let other = b.get(b.partition_point(|other| other.end() < one.start()))?;
        (other.start() <= one.end()).then(|| *one.start().max(other.start()))
    })
}
