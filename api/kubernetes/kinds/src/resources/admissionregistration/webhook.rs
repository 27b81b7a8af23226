//! MutatingWebhookConfiguration and ValidatingWebhookConfiguration.

use super::matching::{
    self, FAILURE_POLICIES, HOOKS, MATCH_POLICIES, REINVOCATION_POLICIES, ROW, supported,
};
use crate::kind::{Column, Hooks, KindRow};
use crate::resources::checks::Findings;
use crate::resources::client_config;
use crate::table::{AGE, NAME, age, column, name};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::error::FieldError;
use types::json::{items, set_default, text};
use types::names;

pub static MUTATING: KindRow = KindRow {
    kind: "MutatingWebhookConfiguration",
    plural: "mutatingwebhookconfigurations",
    singular: "mutatingwebhookconfiguration",
    schema: "io.k8s.api.admissionregistration.v1.MutatingWebhookConfiguration",
    columns: COLUMNS,
    hooks: Hooks {
        default: |object| default(object, true),
        validate,
        cells,
        ..HOOKS
    },
    ..ROW
};

pub static VALIDATING: KindRow = KindRow {
    kind: "ValidatingWebhookConfiguration",
    plural: "validatingwebhookconfigurations",
    singular: "validatingwebhookconfiguration",
    schema: "io.k8s.api.admissionregistration.v1.ValidatingWebhookConfiguration",
    columns: COLUMNS,
    hooks: Hooks {
        default: |object| default(object, false),
        validate,
        cells,
        ..HOOKS
    },
    ..ROW
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "Webhooks",
        "integer",
        0,
        "Webhooks indicates the number of webhooks registered in this configuration",
    ),
    AGE,
];

fn cells(object: &Value, now_ms: i64) -> Vec<Value> {
    let count = items(&object["webhooks"]).len();
    vec![name(object), json!(count), age(object, now_ms)]
}

fn default(object: &mut Value, is_mutating: bool) {
    let webhooks = object.get_mut("webhooks").and_then(Value::as_array_mut);
    for webhook in webhooks.into_iter().flatten() {
        if let Some(Value::Object(service)) = webhook.pointer_mut("/clientConfig/service") {
            set_default(service, "port", 443);
        }
        let Some(webhook) = webhook.as_object_mut() else {
            continue;
        };
        set_default(webhook, "failurePolicy", "Fail");
        matching::default(webhook);
        set_default(webhook, "timeoutSeconds", 10);
        if is_mutating {
            set_default(webhook, "reinvocationPolicy", "Never");
        }
    }
}

fn validate(object: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    let mut seen = BTreeSet::new();
    for (index, webhook) in items(&object["webhooks"]).iter().enumerate() {
        let path = format!("webhooks[{index}]");
        validate_webhook(webhook, &path, &mut found);
        let name = text(&webhook["name"]);
        if !name.is_empty() && !seen.insert(name) {
            found.duplicate(format!("{path}.name"), name);
        }
    }
    found.0
}

fn validate_webhook(webhook: &Value, path: &str, found: &mut Findings) {
    let at = |field: &str| format!("{path}.{field}");
    let name = text(&webhook["name"]);
    let messages = names::subdomain(name);
    if name.is_empty() {
        found.required(at("name"), "");
    } else if !messages.is_empty() {
        found.invalid(at("name"), name, messages.join(","));
    } else if name.split('.').count() < 3 {
        found.invalid(
            at("name"),
            name,
            "should be a domain with at least three segments separated by dots",
        );
    }
    for (index, rule) in items(&webhook["rules"]).iter().enumerate() {
        matching::rule(rule, &format!("{path}.rules[{index}]"), found);
    }
    for (field, values) in [
        ("failurePolicy", FAILURE_POLICIES),
        ("matchPolicy", MATCH_POLICIES),
        ("sideEffects", &["None", "NoneOnDryRun"]),
    ] {
        supported(&webhook[field], at(field), values, found);
    }
    if webhook["sideEffects"].is_null() {
        found.required(at("sideEffects"), "must specify one of None, NoneOnDryRun");
    }
    if let Some(seconds @ (..1 | 31..)) = webhook["timeoutSeconds"].as_i64() {
        found.invalid(
            at("timeoutSeconds"),
            seconds,
            "the timeout value must be between 1 and 30 seconds",
        );
    }
    matching::selectors(webhook, path, found);
    supported(
        &webhook["reinvocationPolicy"],
        at("reinvocationPolicy"),
        REINVOCATION_POLICIES,
        found,
    );
    client_config::validate(&webhook["clientConfig"], &at("clientConfig"), found);
    matching::match_conditions(
        &webhook["matchConditions"],
        &at("matchConditions"),
        false,
        found,
    );
    review_versions(
        items(&webhook["admissionReviewVersions"]),
        &at("admissionReviewVersions"),
        found,
    );
}

fn review_versions(versions: &[Value], path: &str, found: &mut Findings) {
    if versions.is_empty() {
        return found.required(path, "must specify one of v1, v1beta1");
    }
    let mut seen = BTreeSet::new();
    for (index, version) in versions.iter().map(text).enumerate() {
        let at = format!("{path}[{index}]");
        if seen.insert(version) {
            found.all(&at, version, names::rfc1035_label(version));
        } else {
            found.invalid(at, version, "duplicate version");
        }
    }
    if !seen.contains("v1") && !seen.contains("v1beta1") {
        found.invalid(path, versions, "must include at least one of v1, v1beta1");
    }
}
