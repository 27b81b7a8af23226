//! What is watched after an undo or a restore: the objects of the undone events and of its own, compared with the time before the change.
//! The undo of a part of a Helm operation also watches the objects of the rest, because the graph may have no edge that leads to them.

use protocol::RestoreResult;

/// The most that the route takes in `alsoBy`.
const MAX_FURTHER_EVENTS: usize = 200;

/// The parameters for `/reckon/v1/faults`. Empty after a restore that wrote nothing, for which any fault counts.
pub fn after_undo(result: &RestoreResult) -> String {
    let mut changes = result.undone.clone();
    changes.extend(result.part.iter().flat_map(|it| &it.rest));
    changes.sort_unstable();

    let (earliest, others) = changes.split_at(changes.len().min(1));
    let mut events = earliest.iter().chain(&result.revisions).chain(others);
    let Some(first) = events.next() else {
        return String::new();
    };
    let further = Vec::from_iter(events.take(MAX_FURTHER_EVENTS).map(u64::to_string));
    let query = format!("affectedBy={first}&alsoBy={}", further.join(","));
    // A backup's revision may be another cluster's.
    if result.undone.is_empty() && result.source.is_none() {
        format!("{query}&baseline={}", result.at)
    } else {
        query
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_comparison_is_with_the_time_before_the_change() {
        for (result, expected) in [
            (
                json!({"undone": [5, 7], "revisions": [9]}),
                "affectedBy=5&alsoBy=9,7",
            ),
            (
                json!({"at": 4, "revisions": [9, 10]}),
                "affectedBy=9&alsoBy=10&baseline=4",
            ),
            (
                json!({"undone": [5], "revisions": [9], "part": {"rest": [3, 6]}}),
                "affectedBy=3&alsoBy=9,5,6",
            ),
            (json!({"at": 4}), ""),
        ] {
            assert_eq!(
                after_undo(&serde_json::from_value(result).unwrap()),
                expected
            );
        }
    }
}
