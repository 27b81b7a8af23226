//! The lines of a replay as text: rounds, decisions with their inputs and outputs, and the summary.

use anyhow::Result;
use protocol::{
    Comparison, Decision, FieldChange, NotComparable, ReplayLine, ReplaySummary, Round, Trigger,
    WriteOperation,
};
use serde_json::Value;
use types::json::text;

use crate::commands::event_text::{actor, intent, key, subject};
use crate::output::{self, escape, escape_lines};

/// A line of an unknown type gives no text.
pub fn line(line: &ReplayLine) -> Result<String> {
    let lines = match line {
        ReplayLine::Round(line) => round(line),
        ReplayLine::Decision(line) => decision(line)?,
        ReplayLine::Summary(line) => summary(line),
        _ => Vec::new(),
    };
    Ok(lines.into_iter().map(|line| line + "\n").collect())
}

fn round(round: &Round) -> Vec<String> {
    let mut lines = vec![format!(
        "Round {}, over the state at revision {}: {}",
        round.revision,
        round.world,
        result(&round.result, round.reason.as_ref())
    )];
    if let (Comparison::Different, Some(recorded)) = (&round.result, &round.recorded_digest) {
        let replayed = round.replayed_digest.as_deref().unwrap_or_default();
        lines.push(format!("  recorded digest: {recorded}"));
        lines.push(format!("  replayed digest: {replayed}"));
    }
    lines.push(String::new());
    lines
}

/// What it read and decided comes first, and the whole objects last.
fn decision(decision: &Decision) -> Result<Vec<String>> {
    let controller = escape(&decision.controller);
    let own = key(&decision.key);
    let read = match &decision.object {
        Some(_) => format!("as of revision {}", output::cell(&decision.object_revision)),
        None => "none".to_owned(),
    };
    let mut lines = vec![
        format!(
            "  {controller} on {own}: {}",
            result(&decision.result, None)
        ),
        format!("    clock:    {}", decision.clock),
        format!("    woken by: {}", cause(decision.woken_by.as_ref())),
        format!("    object:   {read}"),
    ];
    let inputs = lines.len();
    lines.extend(
        decision
            .waiting
            .iter()
            .map(|it| format!("    waits:    {}", escape(it))),
    );
    let mut contents = Vec::new();
    for draft in &decision.drafts {
        lines.push(format!("    proposes: {}", escape(&draft.intent_text)));
        let expectations = draft.expectations.iter();
        lines.extend(expectations.map(|it| format!("      if {} is {}", key(&it.key), it.is)));
        for write in &draft.writes {
            lines.push(format!("      {} {}", write.operation, key(&write.key)));
            lines.extend(write.diff.iter().flatten().map(field));
            match &write.object {
                None => {}
                // The rest of an Event repeats the decision's object and clock.
                Some(event) if write.operation == WriteOperation::Record => {
                    let reason = text(&event["reason"]);
                    lines.push(escape(&format!(
                        "        {reason}: {}",
                        text(&event["message"])
                    )));
                }
                Some(object) => contents.push((format!("{}, as written", key(&write.key)), object)),
            }
        }
    }
    lines.extend(
        decision
            .requeue_at
            .iter()
            .map(|at| format!("    again at: {at}")),
    );
    if lines.len() == inputs {
        lines.push("    proposes: nothing".to_owned());
    }
    contents.extend(
        decision
            .object
            .iter()
            .map(|it| (format!("{own}, as read"), it)),
    );
    for (title, object) in contents {
        lines.push(format!("    {title}:"));
        lines.extend(indented_yaml(object, 6)?);
    }
    lines.push(String::new());
    Ok(lines)
}

fn field(change: &FieldChange) -> String {
    let side = |value: &Value| match value {
        Value::Null => "(none)".to_owned(),
        value => value.to_string(),
    };
    let (path, from, to) = (&change.path, side(&change.from), side(&change.to));
    escape(&format!("        {path}: {from} → {to}"))
}

fn cause(trigger: Option<&Trigger>) -> String {
    let Some(trigger) = trigger else {
        return "no recorded change".to_owned();
    };
    let revision = trigger.change_revision;
    match &trigger.event {
        None if trigger.forbidden => format!("revision {revision}, which you may not read"),
        None => format!("revision {revision}, which is no longer in the history"),
        Some(event) => format!(
            "revision {revision}, {}: {}, {}",
            actor(&event.actor),
            intent(event),
            subject(event, trigger.key.as_ref())
        ),
    }
}

fn summary(summary: &ReplaySummary) -> Vec<String> {
    let mut lines = vec![
        format!(
            "Replayed revisions {} to {}, at {} rounds a second.",
            summary.from, summary.to, summary.rounds_per_second
        ),
        format!("  rounds:         {}", summary.rounds),
        format!("  equal:          {}", summary.equal),
    ];
    if summary.equal_by_events != 0 {
        lines.push(format!(
            "    {}: compared by their events, because they have no digest",
            summary.equal_by_events
        ));
    }
    lines.push(format!("  different:      {}", summary.different));
    lines.push(format!("  not comparable: {}", summary.not_comparable));
    let reasons = summary.reasons.iter();
    lines.extend(reasons.map(|(name, count)| format!("    {count}: {}", reason(name))));
    if let Some(horizon) = summary.pruned_before {
        lines.push(format!("The history before revision {horizon} was pruned, so its rounds are not comparable and not counted."));
    }
    let Some(breakpoint) = &summary.breakpoint else {
        return lines;
    };
    match breakpoint.round {
        Some(round) => lines.push(format!(
            "Stopped at the breakpoint {} in round {round}. Continue with --since {}.",
            key(&breakpoint.key),
            round + 1
        )),
        None => lines.push(format!(
            "The breakpoint {} was not reached.",
            key(&breakpoint.key)
        )),
    }
    lines
}

fn result(result: &Comparison, why: Option<&NotComparable>) -> String {
    match (result, why) {
        (Comparison::NotComparable, Some(why)) => format!("not comparable ({})", reason(why)),
        (Comparison::NotComparable, None) => "not comparable".to_owned(),
        (Comparison::Different, _) => "DIFFERENT".to_owned(),
        (other, _) => other.to_string(),
    }
}

fn reason(why: &NotComparable) -> &str {
    match why {
        NotComparable::Pruned => "inputs were pruned",
        NotComparable::OtherLogic => "decided by another version of the controllers",
        NotComparable::NoConfiguration => "the controllers' configuration is not in the history",
        NotComparable::NoDigest => "no digest, and not every write has an event",
        NotComparable::Other(other) => other,
    }
}

fn indented_yaml(value: &Value, indent: usize) -> Result<Vec<String>> {
    let yaml = escape_lines(&output::yaml(value)?);
    Ok(yaml
        .lines()
        .map(|line| format!("{:indent$}{line}", ""))
        .collect())
}
