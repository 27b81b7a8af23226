//! Merges text by its lines, and a list without keys by its items, as git merges a file. None stands for a conflict.

use serde_json::Value;
use similar::TextMerge;
use types::json::items;

use super::Sides;

/// The time of a diff grows with the square of this.
const MAX_LINES: usize = 5_000;

pub(super) fn of_text([before, after, current]: Sides) -> Option<String> {
    merge([before?.as_str()?, after?.as_str()?, current?.as_str()?])
}

pub(super) fn of_list(sides: Sides) -> Option<Vec<Value>> {
    let line = |item: &Value| {
        let mut item = item.clone();
        item.sort_all_objects();
        format!("{item}\n")
    };
    let texts = sides.map(|side| String::from_iter(side.into_iter().flat_map(items).map(line)));
    let merged = merge(texts.each_ref().map(String::as_str))?;
    let lines = merged.split_terminator('\n');
    lines.map(|line| serde_json::from_str(line).ok()).collect()
}

fn merge(sides: [&str; 3]) -> Option<String> {
    let count = |text: &&str| text.split(['\n', '\r']).count();
    if sides.iter().map(count).max() > Some(MAX_LINES) {
        return None;
    }
    let [before, after, current] = sides;
    let merged = TextMerge::from_lines(after, current, before);
    (!merged.is_conflicted()).then(|| merged.to_string())
}
