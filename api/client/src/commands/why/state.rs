//! The text of an object's present state: what it waits for, and how the scheduler filtered and scored the nodes.

use serde_json::Value;

use crate::commands::event_text::{actor, time};
use crate::output::{escape, table};

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn plain(value: &Value) -> String {
    escape(value.as_str().unwrap_or_default())
}

/// Empty if the object waits for nothing.
pub fn waiting(reasons: &Value) -> String {
    let line = |reason: &Value| {
        let by = match &reason["actor"] {
            Value::Null => String::new(),
            by => format!(", {}", actor(by)),
        };
        let (name, message) = (plain(&reason["reason"]), plain(&reason["message"]));
        format!("\nWaiting ({name}{by}): {message}\n")
    };
    list(reasons).iter().map(line).collect()
}

/// Empty for anything but a pod that is bound or is being scheduled.
pub fn scheduling(scheduling: &Value) -> String {
    let (node, bind) = (plain(&scheduling["node"]), &scheduling["bind"]);
    let mut text = String::new();
    if !bind.is_null() {
        let (revision, by) = (&bind["revision"], actor(&bind["actor"]));
        text += &format!(
            "\nBound to {node} in revision {revision} at {} by {by}\n",
            time(bind)
        );
        if !bind["reason"].is_null() {
            text += &format!("    {}\n", plain(&bind["reason"]));
        }
    } else if !node.is_empty() {
        text += &format!("\nOn the node {node}\n");
    }
    if let Some(reason) = scheduling["noTrace"].as_str() {
        let reason = match reason {
            "pruned" => "the history of that decision has been pruned",
            "otherLogic" => "another version of the scheduler decided",
            "notReproduced" => "deciding the round again does not give this bind",
            "timedOut" => "reading the cluster as of that round took too long",
            "notScheduled" => "the scheduler did not choose the node",
            "forbidden" => "you may not list nodes",
            other => other,
        };
        text += &format!("    No scores, because {}.\n", escape(reason));
    }
    text + &rejections(&scheduling["trace"]) + &scores(&scheduling["trace"])
}

fn rejections(trace: &Value) -> String {
    let row = |rejection: &Value| {
        let named = list(&rejection["nodes"]);
        let mut nodes = Vec::from_iter(named.iter().map(plain)).join(", ");
        if let more @ 1.. = beyond(&rejection["count"], named) {
            nodes += &format!(" and {more} more");
        }
        vec![
            plain(&rejection["plugin"]),
            plain(&rejection["reason"]),
            nodes,
        ]
    };
    let rows = Vec::from_iter(list(&trace["rejections"]).iter().map(row));
    if rows.is_empty() {
        return String::new();
    }
    let mut text = format!("\n{}", table(&["FILTER", "REASON", "REJECTED NODES"], rows));
    if let Some(more @ 1..) = trace["omittedRejections"].as_u64() {
        text += &format!("and {more} more reasons\n");
    }
    text
}

fn scores(trace: &Value) -> String {
    let candidates = list(&trace["candidates"]);
    let Some(weights) = trace["weights"]
        .as_object()
        .filter(|_| !candidates.is_empty())
    else {
        return String::new();
    };
    let plugins = weights.iter();
    let plugins =
        Vec::from_iter(plugins.map(|(name, weight)| escape(&format!("{name} ×{weight}"))));
    let mut header = vec!["NODE", "TOTAL"];
    header.extend(plugins.iter().map(String::as_str));
    let row = |candidate: &Value| {
        let mut row = vec![plain(&candidate["node"]), candidate["total"].to_string()];
        row.extend(
            weights
                .keys()
                .map(|name| candidate["scores"][name].to_string()),
        );
        row
    };
    let mut text = format!("\n{}", table(&header, candidates.iter().map(row).collect()));
    if let more @ 1.. = beyond(&trace["feasible"], candidates) {
        text += &format!("and {more} more nodes that fit\n");
    }
    if matches!(candidates, [best, second, ..] if best["total"] == second["total"]) {
        text += "Equal totals are ordered by a hash of the node's name and the pod's uid.\n";
    }
    text
}

/// How many of `count` are not listed.
fn beyond(count: &Value, listed: &[Value]) -> u64 {
    count
        .as_u64()
        .unwrap_or(0)
        .saturating_sub(listed.len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_trace_is_escaped_and_counts_what_it_leaves_out() {
        let candidate = |node| json!({"node": node, "total": 80, "scores": {"Fit": 40}});
        let trace = json!({
            "feasible": 900, "weights": {"Fit": 2}, "candidates": [candidate("a"), candidate("b")], "omittedRejections": 3,
            "rejections": [{"plugin": "Taint", "reason": "x\u{1b}", "count": 4000, "nodes": ["c", "d"]}],
        });
        let expected = r"
FILTER   REASON   REJECTED NODES
Taint    x\x1b    c, d and 3998 more
and 3 more reasons

NODE   TOTAL   Fit ×2
a      80      40
b      80      40
and 898 more nodes that fit
Equal totals are ordered by a hash of the node's name and the pod's uid.
";
        assert_eq!(scheduling(&json!({"trace": trace})), expected);
        assert_eq!(scheduling(&Value::Null), "");
        let reasons = json!([{"reason": "Finalizers", "message": "a\nb"}]);
        assert_eq!(waiting(&reasons), "\nWaiting (Finalizers): a\\nb\n");
    }

    #[test]
    fn without_a_trace_the_recorded_reason_is_shown() {
        let bind = json!({"revision": 9, "time": "T", "actor": {"kind": "reconciler", "name": "s"}, "reason": "2 of 3 nodes fit"});
        assert_eq!(
            scheduling(&json!({"node": "a", "bind": bind, "noTrace": "otherLogic"})),
            "\nBound to a in revision 9 at T by reconciler s\n    2 of 3 nodes fit\n    No scores, because another version of the scheduler decided.\n"
        );
    }
}
