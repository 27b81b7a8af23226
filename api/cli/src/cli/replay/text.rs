//! The lines of a replay as text: rounds, decisions with their inputs and outputs, and the summary.

use anyhow::Result;
use serde_json::Value;

use client::commands::event_text::{actor, intent, key};
use client::output::{self, escape, escape_lines};

/// A line of an unknown type gives no text.
pub fn line(line: &Value) -> Result<String> {
    let lines = match string(&line["type"]) {
        "round" => round(line),
        "decision" => decision(line)?,
        "summary" => summary(line),
        _ => Vec::new(),
    };
    Ok(lines.into_iter().map(|line| line + "\n").collect())
}

fn round(round: &Value) -> Vec<String> {
    let mut lines = vec![format!(
        "Round {}, over the state at revision {}: {}",
        round["revision"],
        round["world"],
        result(round)
    )];
    if round["result"] == "different" && round["recordedDigest"].is_string() {
        lines.push(format!(
            "  recorded digest: {}",
            string(&round["recordedDigest"])
        ));
        lines.push(format!(
            "  replayed digest: {}",
            string(&round["replayedDigest"])
        ));
    }
    lines.push(String::new());
    lines
}

fn decision(decision: &Value) -> Result<Vec<String>> {
    let controller = escape(string(&decision["controller"]));
    let mut lines = vec![
        format!(
            "  {controller} on {}: {}",
            key(&decision["key"]),
            result(decision)
        ),
        format!("    clock:    {}", string(&decision["clock"])),
        format!("    woken by: {}", cause(&decision["wokenBy"])),
    ];
    match &decision["object"] {
        Value::Null => lines.push("    object:   none".to_owned()),
        object => {
            lines.push(format!(
                "    object:   as of revision {}",
                decision["objectRevision"]
            ));
            lines.extend(indented_yaml(object, 6)?);
        }
    }
    let inputs = lines.len();
    for draft in items(&decision["drafts"]) {
        lines.push(format!("    proposes: {}", intent(draft)));
        for expectation in items(&draft["expectations"]) {
            lines.push(format!(
                "      if {} is {}",
                key(&expectation["key"]),
                string(&expectation["is"])
            ));
        }
        for write in items(&draft["writes"]) {
            lines.push(format!(
                "      {} {}",
                string(&write["operation"]),
                key(&write["key"])
            ));
            lines.extend(items(&write["diff"]).iter().map(field));
            match &write["object"] {
                Value::Null => {}
                // The rest of an Event repeats the decision's object and clock.
                event if write["operation"] == "record" => {
                    lines.push(escape(&format!(
                        "        {}: {}",
                        string(&event["reason"]),
                        string(&event["message"])
                    )));
                }
                object => lines.extend(indented_yaml(object, 8)?),
            }
        }
    }
    if let Some(waiting) = decision["waiting"].as_str() {
        lines.push(format!("    waits:    {}", escape(waiting)));
    }
    if let Some(at) = decision["requeueAt"].as_str() {
        lines.push(format!("    again at: {at}"));
    }
    if lines.len() == inputs {
        lines.push("    proposes: nothing".to_owned());
    }
    lines.push(String::new());
    Ok(lines)
}

fn field(change: &Value) -> String {
    let side = |value: &Value| match value {
        Value::Null => "(none)".to_owned(),
        value => value.to_string(),
    };
    let (path, from, to) = (
        string(&change["path"]),
        side(&change["from"]),
        side(&change["to"]),
    );
    escape(&format!("        {path}: {from} → {to}"))
}

fn cause(event: &Value) -> String {
    let revision = &event["changeRevision"];
    if revision.is_null() {
        return "no recorded change".to_owned();
    }
    if event["forbidden"] == true {
        return format!("revision {revision}, which you may not read");
    }
    if event["actor"].is_null() {
        return format!("revision {revision}, which is no longer in the history");
    }
    let what = match &event["key"] {
        Value::Null => escape(string(&event["happened"])),
        changed => key(changed),
    };
    format!(
        "revision {revision}, {}: {}, {what}",
        actor(&event["actor"]),
        intent(event)
    )
}

fn summary(summary: &Value) -> Vec<String> {
    let mut lines = vec![
        format!(
            "Replayed revisions {} to {}, at {} rounds a second.",
            summary["from"], summary["to"], summary["roundsPerSecond"]
        ),
        format!("  rounds:         {}", summary["rounds"]),
        format!("  equal:          {}", summary["equal"]),
    ];
    if summary["equalByEvents"] != 0 {
        lines.push(format!(
            "    {}: compared by their events, because they have no digest",
            summary["equalByEvents"]
        ));
    }
    lines.push(format!("  different:      {}", summary["different"]));
    lines.push(format!("  not comparable: {}", summary["notComparable"]));
    let reasons = summary["reasons"].as_object().into_iter().flatten();
    lines.extend(reasons.map(|(name, count)| format!("    {count}: {}", reason(name))));
    if let Some(horizon) = summary["prunedBefore"].as_u64() {
        lines.push(format!("The history before revision {horizon} was pruned, so its rounds are not comparable and not counted."));
    }
    let breakpoint = &summary["breakpoint"];
    match breakpoint["round"].as_u64() {
        Some(round) => lines.push(format!(
            "Stopped at the breakpoint {} in round {round}. Continue with --from {}.",
            key(&breakpoint["key"]),
            round + 1
        )),
        None if breakpoint.is_null() => {}
        None => lines.push(format!(
            "The breakpoint {} was not reached.",
            key(&breakpoint["key"])
        )),
    }
    lines
}

fn result(line: &Value) -> String {
    match (string(&line["result"]), line["reason"].as_str()) {
        ("notComparable", Some(name)) => format!("not comparable ({})", reason(name)),
        ("notComparable", None) => "not comparable".to_owned(),
        ("different", _) => "DIFFERENT".to_owned(),
        (other, _) => other.to_owned(),
    }
}

fn reason(name: &str) -> &str {
    match name {
        "pruned" => "inputs were pruned",
        "otherLogic" => "decided by another version of the controllers",
        "noConfiguration" => "the controllers' configuration is not in the history",
        "noDigest" => "no digest, and not every write has an event",
        other => other,
    }
}

fn indented_yaml(value: &Value, indent: usize) -> Result<Vec<String>> {
    let yaml = escape_lines(&output::yaml(value)?);
    Ok(yaml
        .lines()
        .map(|line| format!("{:indent$}{line}", ""))
        .collect())
}

fn string(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
