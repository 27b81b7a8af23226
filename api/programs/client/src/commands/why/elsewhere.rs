//! The end of the answer for a healthy object: the cluster's failed roots and its last operations.

use protocol::{Elsewhere, RecentOperation};

use super::diagnosis::symptom;
use super::lines::{Lines, some_of};
use crate::commands::event_text::{actor, key, subject};

const MAX_AFFECTED: usize = 3;

pub fn text(elsewhere: &Elsewhere) -> String {
    let mut lines = Lines::default();
    for failed in &elsewhere.failed {
        lines.add("Failed:", &(key(&failed.root.key) + &symptom(&failed.root)));
        if !failed.affected.is_empty() {
            let affected = some_of(failed.affected.iter(), MAX_AFFECTED);
            lines.go_on(&format!("and with it {affected}"));
        }
    }
    if elsewhere.truncated {
        lines.add("Note:", "more may have failed; see 'reckon why -A'");
    } else if elsewhere.failed.is_empty() {
        lines.add("Failed:", "nothing");
    }

    for operation in elsewhere.operations.iter().rev() {
        lines.add("Changed:", &row(operation));
        if let Some(managed) = &operation.change.managed {
            lines.go_on(&format!("for {}", managed.text));
        }
    }
    format!(
        "\nElsewhere in the cluster, as far as you may read:\n{}",
        lines.text()
    )
}

fn row(recent: &RecentOperation) -> String {
    let (link, event) = (&recent.change, &recent.change.event);
    let mut what = subject(event, link.key.as_ref());
    what.extend(link.change.as_ref().map(|it| format!(" {it}")));
    if recent.more_objects {
        what += ", among others";
    }

    let operation = recent
        .operation
        .as_ref()
        .map(|it| format!(" ({})", it.text));
    format!(
        "revision {} at {}, {}: {what}{}",
        event.revision,
        event.when(),
        actor(&event.actor),
        operation.unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::commands::message;

    #[test]
    fn roots_come_before_operations() {
        let key =
            |resource: &str| json!({"resource": resource, "namespace": "edge", "name": "proxy"});
        let change = json!({"revision": 9, "time": "T", "actor": {"kind": "user", "name": "ci"}, "key": key("pods"), "change": "updated"});
        let elsewhere = json!({
            "failed": [{"root": {"key": key("pods"), "symptom": "down"}, "affected": [key("services")]}],
            "operations": [{"change": change, "operation": {"text": "Helm upgrade edge v2"}, "moreObjects": true}],
        });
        let expected = "
Elsewhere in the cluster, as far as you may read:
Failed:  pods/edge/proxy: down
         and with it services/edge/proxy
Changed: revision 9 at T, ci: pods/edge/proxy updated, among others (Helm upgrade edge v2)
";
        assert_eq!(text(&message(elsewhere)), expected);
    }

    #[test]
    fn only_a_complete_search_says_that_nothing_has_failed() {
        for truncated in [false, true] {
            let answer = text(&message(json!({"truncated": truncated})));
            assert_eq!(answer.contains("Failed:  nothing"), !truncated, "{answer}");
        }
    }
}
