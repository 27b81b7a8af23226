//! DeviceTaintRule: an administrator's taint on the devices that a selector names (KEP-5055).

use super::{ROW, fields};
use crate::kind::{Context, Hooks, KindRow, Subresource};
use crate::resources::checks::Findings;
use crate::resources::conditions;
use crate::resources::strategy::{count_generation, keep_metadata_and_spec, keep_status};
use crate::table::{AGE, NAME, age, column, name};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{ensure_map, items, set_default, text};
use types::names;

const CONDITIONS_MAX: usize = 8;
const SELECTED_BY: [&str; 3] = ["driver", "pool", "device"];

pub static KIND: KindRow = KindRow {
    kind: "DeviceTaintRule",
    plural: "devicetaintrules",
    singular: "devicetaintrule",
    namespaced: false,
    subresources: &[Subresource::Status],
    schema: "io.k8s.api.resource.v1.DeviceTaintRule",
    columns: &[
        NAME,
        column("Key", "string", 0, "The taint's key."),
        column("Value", "string", 0, "The taint's value."),
        column("Effect", "string", 0, "The taint's effect."),
        column("TimeAdded", "string", 0, "How long it has had this effect."),
        AGE,
    ],
    generation: true,
    unconditional_update: false,
    hooks: Hooks {
        prepare_create,
        prepare_update,
        prepare_status: |old, new, _| keep_metadata_and_spec(old, new),
        validate,
        validate_status,
        warnings,
        cells,
        ..Hooks::NONE
    },
    ..ROW
};

fn cells(rule: &Value, now_ms: i64) -> Vec<Value> {
    let taint = &rule["spec"]["taint"];
    let [key, value, effect] = ["key", "value", "effect"].map(|it| json!(text(&taint[it])));
    let added = json!({"metadata": {"creationTimestamp": taint["timeAdded"]}});
    vec![
        name(rule),
        key,
        value,
        effect,
        age(&added, now_ms),
        age(rule, now_ms),
    ]
}

fn prepare_create(rule: &mut Value, context: &Context) {
    rule["status"] = json!({});
    set_default(
        ensure_map(&mut rule["spec"]["taint"]),
        "timeAdded",
        context.now.as_str(),
    );
}

/// Tolerations count from `timeAdded`, so a new effect gets a new time.
fn prepare_update(old: &Value, new: &mut Value, context: &Context) {
    keep_status(old, new);
    let (before, taint) = (&old["spec"]["taint"], &mut new["spec"]["taint"]);
    if taint["timeAdded"].is_null()
        || (taint["effect"] != before["effect"] && taint["timeAdded"] == before["timeAdded"])
    {
        taint["timeAdded"] = json!(context.now);
    }
    count_generation(old, new, old["spec"] != new["spec"]);
}

fn validate(rule: &Value) -> Vec<FieldError> {
    let (selector, mut found) = (&rule["spec"]["deviceSelector"], Findings::new());
    if let Some(driver) = selector.get("driver") {
        found.driver_name("spec.deviceSelector.driver", driver);
    }
    if let Some(pool) = selector.get("pool") {
        fields::pool_name(pool, "spec.deviceSelector.pool".to_owned(), &mut found);
    }
    found.format_if_set(
        "spec.deviceSelector.device",
        &selector["device"],
        names::label,
    );
    if let Some(all) = selector["all"].as_bool() {
        for key in SELECTED_BY.iter().filter(|it| !selector[**it].is_null()) {
            let why = "may not be set when all is set";
            found.forbidden(format!("spec.deviceSelector.{key}"), why);
        }
        if !all {
            found.invalid(
                "spec.deviceSelector.all",
                false,
                "must not be equal to false",
            );
        }
    }
    fields::taint(&rule["spec"]["taint"], "spec.taint", &mut found);
    found.0
}

fn warnings(_: Option<&Value>, rule: &Value) -> Vec<String> {
    let selector = rule["spec"]["deviceSelector"].as_object();
    let warning = "spec.deviceSelector: an empty selector matches every device from every driver in the cluster; set `all: true` to make this explicit and silence this warning";
    Vec::from_iter(
        selector
            .filter(|it| it.is_empty())
            .map(|_| warning.to_owned()),
    )
}

fn validate_status(_: &Value, rule: &Value) -> Vec<FieldError> {
    let (list, mut found) = (&rule["status"]["conditions"], Findings::new());
    if items(list).len() > CONDITIONS_MAX {
        found.too_many("status.conditions", items(list).len(), CONDITIONS_MAX);
    }
    conditions::validate(list, "status.conditions", &mut found);
    found.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::sample::Sample;

    #[test]
    fn selecting_all_devices_is_explicit() {
        let rule = Sample::new(&KIND, "{spec: {taint: {key: hot, effect: None}}}");
        let selector = |fields: &str| format!("{{spec: {{deviceSelector: {{{fields}}}}}}}");
        rule.check_creates(&[
            (
                &selector("all: false"),
                &["spec.deviceSelector.all: equal to false"],
            ),
            (
                &selector("all: true, pool: a"),
                &["spec.deviceSelector.pool: may not be set"],
            ),
        ]);

        let warnings = ["", "all: true"].map(|it| rule.with(&selector(it)).warnings().len());
        assert_eq!(warnings, [1, 0]);
    }

    #[test]
    fn a_rule_is_validated_and_a_new_effect_is_dated() {
        let rule = Sample::new(
            &KIND,
            "{spec: {taint: {key: hot, effect: None, timeAdded: '1970-01-01T00:00:02Z'}}}",
        );
        rule.check_creates(&[(
            "{spec: {deviceSelector: {device: A}, taint: {effect: Other}}}",
            &[
                "spec.deviceSelector.device: label",
                "spec.taint.effect: Unsupported",
            ],
        )]);
        assert_eq!(
            rule.updated("{spec: {taint: {value: very}}}").row(),
            "a|hot|very|None|3s|5s"
        );
        let evicting = rule.updated("{spec: {taint: {effect: NoExecute}}}").stored;
        assert_eq!(
            evicting["spec"]["taint"]["timeAdded"],
            "2026-01-02T03:04:05Z"
        );
        assert_eq!(evicting["metadata"]["generation"], 2);
    }
}
