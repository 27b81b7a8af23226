//! The line of `reckon status` and `reckon recover` on the built-in volumes, whose data is in no backup of Reckon's.

use protocol::Status;

/// None without such volumes.
pub fn text(count: usize) -> Option<String> {
    (count > 0).then(|| {
        format!(
            "Built-in volumes whose data is in no backup of Reckon's: {count}. Each is only on its node, unless you copy it; see \
             docs/operate/volume-data.md."
        )
    })
}

/// By the furthest server that counts them. One of 0.6 does not.
pub(super) fn note<'a>(statuses: impl Iterator<Item = &'a Status>) -> Option<String> {
    let counting = statuses.filter(|it| it.volumes_without_backup.is_some());
    let furthest = counting.max_by_key(|it| it.revision)?;
    text(furthest.volumes_without_backup?)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_furthest_server_that_counts_gives_the_number() {
        let counted = |revision: u64, count: usize| json!({"revision": revision, "volumesWithoutBackup": count});
        let released = json!({"revision": 9});
        let two = "Built-in volumes whose data is in no backup of Reckon's: 2. Each is only on its node, unless you copy it; see \
                   docs/operate/volume-data.md.";

        for (statuses, expected) in [
            (json!([counted(7, 3), counted(8, 2), released]), Some(two)),
            (json!([counted(7, 3), counted(8, 0)]), None),
            (json!([released]), None),
        ] {
            let statuses: Vec<Status> = serde_json::from_value(statuses).unwrap();
            assert_eq!(note(statuses.iter()).as_deref(), expected);
        }
    }
}
