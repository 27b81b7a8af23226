//! The strict rules for containers.

use super::{app_armor, each};
use crate::resources::checks::Findings;
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{items, text};
use types::names;
use types::quantity::Quantity;

const RESTART_RULES_MAX: usize = 20;
const EXIT_CODES_MAX: usize = 255;
const CPU_DIVISORS: &[&str] = &["1m", "1"];
const BYTE_DIVISORS: &[&str] = &[
    "1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei",
];

pub(super) fn validate(spec: &Value, path: &str, found: &mut Findings) {
    for key in ["containers", "initContainers"] {
        for (container, at) in each(spec, path, key) {
            app_armor(container, &at, found);
            environment(container, &at, found);
            resize_policy(container, &at, found);
            restart_rules(container, &at, found);
            sleeps(container, spec, &at, found);
        }
    }
    for (container, at) in each(spec, path, "initContainers") {
        let mut seen = BTreeSet::new();
        for (port, at) in
            each(container, &at, "ports").filter(|(port, _)| port["hostPort"].as_i64() > Some(0))
        {
            let key = format!(
                "{}/{}/{}",
                text(&port["protocol"]),
                text(&port["hostIP"]),
                port["hostPort"]
            );
            if let Some(key) = seen.replace(key) {
                found.duplicate(format!("{at}.hostPort"), key);
            }
        }
    }
}

fn environment(container: &Value, path: &str, found: &mut Findings) {
    for (variable, at) in each(container, path, "env") {
        let (from, at) = (&variable["valueFrom"], format!("{at}.valueFrom"));
        references(from, &at, ["configMapKeyRef", "secretKeyRef"], found);
        downward(from, &at, found);
    }
    each(container, path, "envFrom")
        .for_each(|(from, at)| references(from, &at, ["configMapRef", "secretRef"], found));
}

fn references(from: &Value, path: &str, keys: [&str; 2], found: &mut Findings) {
    for key in keys {
        let name = text(&from[key]["name"]);
        if !name.is_empty() {
            found.all(&format!("{path}.{key}.name"), name, names::subdomain(name));
        }
    }
}

/// A source of the downward API, for a variable or a file.
pub(super) fn downward(from: &Value, path: &str, found: &mut Findings) {
    let (field, resource) = (&from["fieldRef"], &from["resourceFieldRef"]);
    let version = text(&field["apiVersion"]);
    if !matches!(version, "" | "v1") {
        let why = format!("error converting fieldPath: unsupported pod version: {version}");
        found.invalid(
            format!("{path}.fieldRef.fieldPath"),
            field["fieldPath"].clone(),
            why,
        );
    }
    let (unit, supported) = match text(&resource["resource"]).split_once('.') {
        Some(("limits" | "requests", "cpu")) => ("cpu", CPU_DIVISORS),
        Some(("limits" | "requests", unit)) => (unit, BYTE_DIVISORS),
        _ => return,
    };
    if Quantity::from_json(&resource["divisor"])
        .is_some_and(|divisor| divisor.sign() != 0 && !supported.contains(&&*divisor.to_string()))
    {
        let why = format!(
            "only divisor's values {} are supported with the {unit} resource",
            supported.join(", ")
        );
        found.invalid(
            format!("{path}.resourceFieldRef.divisor"),
            resource["resource"].clone(),
            why,
        );
    }
}

fn resize_policy(container: &Value, path: &str, found: &mut Findings) {
    let mut seen = BTreeSet::new();
    for (policy, at) in each(container, path, "resizePolicy") {
        if let Some(name) = seen.replace(text(&policy["resourceName"])) {
            found.duplicate(at, name);
        }
        for (key, supported) in [
            ("resourceName", ["cpu", "memory"]),
            ("restartPolicy", ["NotRequired", "RestartContainer"]),
        ] {
            found.one_of(format!("{path}.resizePolicy"), &policy[key], &supported);
        }
    }
}

fn restart_rules(container: &Value, path: &str, found: &mut Findings) {
    let count = items(&container["restartPolicyRules"]).len();
    if count > 0 && container["restartPolicy"].is_null() {
        found.required(
            format!("{path}.restartPolicy"),
            "restartPolicyRules need it",
        );
    }
    if count > RESTART_RULES_MAX {
        found.too_many(
            format!("{path}.restartPolicyRules"),
            count,
            RESTART_RULES_MAX,
        );
    }
    for (rule, at) in each(container, path, "restartPolicyRules") {
        let actions = ["Restart", "RestartAllContainers"];
        found.one_of(format!("{at}.action"), &rule["action"], &actions);
        let codes = &rule["exitCodes"];
        if codes.is_null() {
            found.required(format!("{at}.exitCodes"), "");
            continue;
        }
        found.one_of(
            format!("{at}.exitCodes.operator"),
            &codes["operator"],
            &["In", "NotIn"],
        );
        let count = items(&codes["values"]).len();
        if count > EXIT_CODES_MAX {
            found.too_many(format!("{at}.exitCodes.values"), count, EXIT_CODES_MAX);
        }
    }
}

fn sleeps(container: &Value, spec: &Value, path: &str, found: &mut Findings) {
    for hook in ["postStart", "preStop"] {
        if let Some(seconds) = container["lifecycle"][hook]["sleep"]["seconds"].as_i64()
            && let Some(grace) = spec["terminationGracePeriodSeconds"].as_i64()
            && seconds > grace
        {
            found.invalid(
                format!("{path}.lifecycle.{hook}.sleep"),
                seconds,
                format!(
                    "must be non-negative and less than terminationGracePeriodSeconds ({grace})"
                ),
            );
        }
    }
}
