//! Validates a Job's failure, success and replacement policies.

use super::{indexes, is_indexed};
use crate::resources::checks::Findings;
use crate::resources::core::pod::workload::count;
use encoding::go::go_quote;
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{items, text};
use types::names;

const RULES_MAX: usize = 20;
const PATTERNS_MAX: usize = 20;
const EXIT_CODES_MAX: usize = 255;
const SUCCEEDED_INDEXES_BYTES_MAX: usize = 64 * 1024;

pub(super) fn validate(spec: &Value, path: &str, found: &mut Findings) {
    let pod = &spec["template"]["spec"];
    let containers = items(&pod["containers"])
        .iter()
        .chain(items(&pod["initContainers"]));
    let containers: BTreeSet<&str> = containers
        .map(|container| text(&container["name"]))
        .collect();
    let at = format!("{path}.podFailurePolicy.rules");
    for (path, rule) in bounded(&spec["podFailurePolicy"]["rules"], RULES_MAX, &at, found) {
        failure_rule(spec, rule, &containers, &path, found);
    }
    let (success, at) = (&spec["successPolicy"], format!("{path}.successPolicy"));
    if !success.is_null() && !is_indexed(spec) {
        found.invalid(at, success.clone(), "requires indexed completion mode");
    } else if !success.is_null() {
        let at = format!("{at}.rules");
        if items(&success["rules"]).is_empty() {
            found.required(
                &*at,
                "at least one rules must be specified when the successPolicy is specified",
            );
        }
        for (path, rule) in bounded(&success["rules"], RULES_MAX, &at, found) {
            success_rule(rule, count(&spec["completions"]), &path, found);
        }
    }
    let supported: &[&str] = match spec["podFailurePolicy"] {
        Value::Null => &["Failed", "TerminatingOrFailed"],
        _ => &["Failed"],
    };
    if let Some(policy) = spec["podReplacementPolicy"].as_str()
        && !supported.contains(&policy)
    {
        found.not_supported(format!("{path}.podReplacementPolicy"), policy, supported);
    }
}

/// The items of a list with their paths. Reports a list that is longer than `max`.
fn bounded<'a>(
    list: &'a Value,
    max: usize,
    path: &str,
    found: &mut Findings,
) -> Vec<(String, &'a Value)> {
    let list = items(list);
    if list.len() > max {
        found.too_many(path, list.len(), max);
    }
    let with_path = |(index, item)| (format!("{path}[{index}]"), item);
    list.iter().enumerate().map(with_path).collect()
}

/// Like `Findings::one_of`, but a missing value is told its choices.
fn choice(value: &Value, choices: &[&str], path: String, found: &mut Findings) {
    if text(value).is_empty() {
        let quoted = Vec::from_iter(choices.iter().map(|choice| go_quote(choice)));
        found.required(path, format!("valid values: [{}]", quoted.join(" ")));
    } else {
        found.one_of(path, value, choices);
    }
}

fn failure_rule(
    spec: &Value,
    rule: &Value,
    containers: &BTreeSet<&str>,
    path: &str,
    found: &mut Findings,
) {
    let action = format!("{path}.action");
    if rule["action"] == "FailIndex" && spec["backoffLimitPerIndex"].is_null() {
        found.invalid(
            &*action,
            "FailIndex",
            "requires the backoffLimitPerIndex to be set",
        );
    }
    choice(
        &rule["action"],
        &["Count", "FailIndex", "FailJob", "Ignore"],
        action,
        found,
    );
    let has_codes = !rule["onExitCodes"].is_null();
    if has_codes {
        exit_codes(
            &rule["onExitCodes"],
            containers,
            &format!("{path}.onExitCodes"),
            found,
        );
    }
    let patterns = bounded(
        &rule["onPodConditions"],
        PATTERNS_MAX,
        &format!("{path}.onPodConditions"),
        found,
    );
    for (path, pattern) in &patterns {
        let name = text(&pattern["type"]);
        found.all(&format!("{path}.type"), name, names::qualified_name(name));
        choice(
            &pattern["status"],
            &["False", "True", "Unknown"],
            format!("{path}.status"),
            found,
        );
    }
    match (has_codes, !patterns.is_empty()) {
        (true, true) => found.invalid_without_value(
            path,
            "specifying both OnExitCodes and OnPodConditions is not supported",
        ),
        (false, false) => found.invalid_without_value(
            path,
            "specifying one of OnExitCodes and OnPodConditions is required",
        ),
        _ => {}
    }
}

fn exit_codes(codes: &Value, containers: &BTreeSet<&str>, path: &str, found: &mut Findings) {
    choice(
        &codes["operator"],
        &["In", "NotIn"],
        format!("{path}.operator"),
        found,
    );
    if let Some(name) = codes["containerName"].as_str()
        && !containers.contains(name)
    {
        found.invalid(
            format!("{path}.containerName"),
            name,
            "must be one of the container or initContainer names in the pod template",
        );
    }
    let (values, path) = (&codes["values"], format!("{path}.values"));
    if items(values).is_empty() {
        found.invalid(&*path, values.clone(), "at least one value is required");
    }
    let mut seen = BTreeSet::new();
    for (path, code) in bounded(values, EXIT_CODES_MAX, &path, found) {
        if codes["operator"] == "In" && *code == 0 {
            found.invalid(&*path, 0, "must not be 0 for the In operator");
        }
        if !seen.insert(count(code)) {
            found.duplicate(path, code.clone());
        }
    }
    if !items(values).iter().map(count).is_sorted() {
        found.invalid(path, values.clone(), "must be ordered");
    }
}

fn success_rule(rule: &Value, completions: i64, path: &str, found: &mut Findings) {
    let (list, wanted) = (
        rule["succeededIndexes"].as_str(),
        rule["succeededCount"].as_i64(),
    );
    if list.is_none() && wanted.is_none() {
        found.required(
            path,
            "at least one of succeededCount or succeededIndexes must be specified",
        );
    }
    let listed = list.map(|list| {
        let path = format!("{path}.succeededIndexes");
        if list.len() > SUCCEEDED_INDEXES_BYTES_MAX {
            found.too_long(&*path, SUCCEEDED_INDEXES_BYTES_MAX);
        }
        let intervals = indexes::parse(list, completions).unwrap_or_else(|error| {
            found.invalid(
                path,
                list,
                format!("error parsing succeededIndexes: {error}"),
            );
            Vec::new()
        });
        indexes::total(&intervals)
    });
    let path = format!("{path}.succeededCount");
    found.not_negative(&*path, &rule["succeededCount"]);
    for (limit, meaning) in [
        (Some(completions), "the number of specified completions"),
        (
            listed,
            "the number of indexes in the specified succeededIndexes field",
        ),
    ] {
        if let Some((wanted, limit)) = wanted.zip(limit).filter(|(wanted, limit)| wanted > limit) {
            found.invalid(
                &*path,
                wanted,
                format!("must be less than or equal to {limit} ({meaning})"),
            );
        }
    }
}
