//! The text of an object's present state: what it waits for, and how the scheduler filtered and scored the nodes.

use protocol::{Bind, Candidate, NoTrace, Rejection, Scheduling, Trace, WaitReason};

use crate::commands::event_text::actor;
use crate::output::{cell, escape, table};

/// Empty if the object waits for nothing.
pub fn waiting(reasons: &[WaitReason]) -> String {
    let line = |reason: &WaitReason| {
        let by = reason
            .actor
            .as_ref()
            .map_or(String::new(), |by| format!(", {}", actor(by)));
        let (name, message) = (escape(&reason.reason), escape(&reason.message));
        format!("\nWaiting ({name}{by}): {message}\n")
    };
    reasons.iter().map(line).collect()
}

/// Where a pod runs, without the filters and scores.
pub fn node(scheduling: &Scheduling) -> String {
    let node = escape(scheduling.node.as_deref().unwrap_or_default());
    let mut text = String::new();
    if let Some(Bind { event, reason }) = &scheduling.bind {
        let (revision, time, by) = (event.revision, event.when(), actor(&event.actor));
        text += &format!("\nBound to {node} in revision {revision} at {time} by {by}\n");
        if let Some(reason) = reason {
            text += &format!("    {}\n", escape(reason));
        }
    } else if !node.is_empty() {
        text += &format!("\nOn the node {node}\n");
    }
    text
}

pub fn scheduling(scheduling: &Scheduling) -> String {
    let mut text = node(scheduling);
    if let Some(reason) = &scheduling.no_trace {
        let reason = match reason {
            NoTrace::Pruned => "the history of that decision has been pruned",
            NoTrace::OtherLogic => "another version of the scheduler decided",
            NoTrace::NotReproduced => "deciding the round again does not give this bind",
            NoTrace::TimedOut => "reading the cluster as of that round took too long",
            NoTrace::NotScheduled => "the scheduler did not choose the node",
            NoTrace::Forbidden => "you may not list nodes",
            NoTrace::Other(other) => other,
        };
        text += &format!("    No scores, because {}.\n", escape(reason));
    }
    match &scheduling.trace {
        Some(trace) => text + &rejections(trace) + &scores(trace),
        None => text,
    }
}

fn rejections(trace: &Trace) -> String {
    let row = |rejection: &Rejection| {
        let mut nodes = rejection.nodes.join(", ");
        if let more @ 1.. = rejection.count.saturating_sub(rejection.nodes.len()) {
            nodes += &format!(" and {more} more");
        }
        vec![rejection.plugin.clone(), rejection.reason.clone(), nodes]
    };
    let rows = Vec::from_iter(trace.rejections.iter().map(row));
    if rows.is_empty() {
        return String::new();
    }
    let mut text = format!("\n{}", table(&["FILTER", "REASON", "REJECTED NODES"], rows));
    if let more @ 1.. = trace.omitted_rejections {
        text += &format!("and {more} more reasons\n");
    }
    text
}

fn scores(trace: &Trace) -> String {
    let (candidates, weights) = (&trace.candidates[..], &trace.weights);
    if candidates.is_empty() {
        return String::new();
    }
    let plugins = weights.iter();
    let plugins =
        Vec::from_iter(plugins.map(|(name, weight)| escape(&format!("{name} ×{weight}"))));
    let mut header = vec!["NODE", "TOTAL"];
    header.extend(plugins.iter().map(String::as_str));
    let row = |candidate: &Candidate| {
        let mut row = vec![candidate.node.clone(), candidate.total.to_string()];
        row.extend(weights.keys().map(|name| cell(&candidate.scores.get(name))));
        row
    };
    let mut text = format!("\n{}", table(&header, candidates.iter().map(row).collect()));
    if let more @ 1.. = trace.feasible.saturating_sub(candidates.len()) {
        text += &format!("and {more} more nodes that fit\n");
    }
    if matches!(candidates, [best, second, ..] if best.total == second.total) {
        text += "Equal totals are ordered by a hash of the node's name and the pod's uid.\n";
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::message;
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
        assert_eq!(scheduling(&message(json!({"trace": trace}))), expected);
        assert_eq!(scheduling(&Scheduling::default()), "");
        let reasons = json!([{"reason": "Finalizers", "message": "a\nb"}]);
        assert_eq!(
            waiting(&message::<Vec<_>>(reasons)),
            "\nWaiting (Finalizers): a\\nb\n"
        );
    }

    #[test]
    fn without_a_trace_the_recorded_reason_is_shown() {
        let bind = json!({"revision": 9, "time": "T", "actor": {"kind": "reconciler", "name": "s"}, "reason": "2 of 3 nodes fit"});
        assert_eq!(
            scheduling(&message(
                json!({"node": "a", "bind": bind, "noTrace": "otherLogic"})
            )),
            "\nBound to a in revision 9 at T by reconciler s\n    2 of 3 nodes fit\n    No scores, because another version of the scheduler decided.\n"
        );
    }
}
