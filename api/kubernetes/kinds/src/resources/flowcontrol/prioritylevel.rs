//! PriorityLevelConfiguration: a share of a server's concurrency, and the queues in front of it.

use super::defaults::{EXEMPT, mandatory, priority_levels};
use super::status::{prepare_create, prepare_update, validate_status};
use crate::kind::{Column, Hooks, KindRow, Subresource};
use crate::resources::checks::Findings;
use crate::table::{AGE, NAME, age, column, name};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{set_default, set_default_zero, text};

pub static KIND: KindRow = KindRow {
    group: "flowcontrol.apiserver.k8s.io",
    kind: "PriorityLevelConfiguration",
    plural: "prioritylevelconfigurations",
    singular: "prioritylevelconfiguration",
    namespaced: false,
    subresources: &[Subresource::Status],
    schema: "io.k8s.api.flowcontrol.v1.PriorityLevelConfiguration",
    columns: COLUMNS,
    generation: true,
    hooks: Hooks {
        default,
        prepare_create,
        prepare_update,
        validate,
        validate_status,
        cells,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column("Type", "string", 0, "Exempt or Limited."),
    column(
        "NominalConcurrencyShares",
        "string",
        0,
        "This level's weight when a server's seats are divided.",
    ),
    column("Queues", "string", 0, "The number of queues."),
    column(
        "HandSize",
        "string",
        0,
        "How many of the queues one flow may use.",
    ),
    column(
        "QueueLengthLimit",
        "string",
        0,
        "How many requests may wait in one queue.",
    ),
    AGE,
];
const MAX_QUEUES: i64 = 10_000_000;
/// The bits of a flow's hash that may be used to choose its queues.
const MAX_HASH_BITS: f64 = 60.0;
const NOT_NEGATIVE: &str = "must be a non-negative integer";

fn cells(object: &Value, now_ms: i64) -> Vec<Value> {
    let limited = &object["spec"]["limited"];
    let queuing = &limited["limitResponse"]["queuing"];
    let or_none = |value: &Value| value.as_i64().map_or(json!("<none>"), Value::from);
    vec![
        name(object),
        json!(text(&object["spec"]["type"])),
        or_none(&limited["nominalConcurrencyShares"]),
        or_none(&queuing["queues"]),
        or_none(&queuing["handSize"]),
        or_none(&queuing["queueLengthLimit"]),
        age(object, now_ms),
    ]
}

fn default(object: &mut Value) {
    for (path, shares) in [("/spec/exempt", 0), ("/spec/limited", 30)] {
        if let Some(Value::Object(level)) = object.pointer_mut(path) {
            set_default(level, "nominalConcurrencyShares", shares);
            set_default(level, "lendablePercent", 0);
        }
    }
    if let Some(Value::Object(queuing)) = object.pointer_mut("/spec/limited/limitResponse/queuing")
    {
        for (field, value) in [("queues", 64), ("handSize", 8), ("queueLengthLimit", 50)] {
            set_default_zero(queuing, field, value);
        }
    }
}

fn validate(object: &Value) -> Vec<FieldError> {
    let (spec, name) = (&object["spec"], text(&object["metadata"]["name"]));
    let (type_, limited) = (text(&spec["type"]), &spec["limited"]);
    let mut found = Findings::new();
    if (name == EXEMPT) != (type_ == "Exempt") {
        found.invalid(
            "spec.type",
            type_,
            "must be 'Exempt' if and only if `name` is 'exempt'",
        );
    }
    match type_ {
        "Exempt" => {
            if !limited.is_null() {
                found.forbidden("spec.limited", "");
            }
            validate_shares(&spec["exempt"], "spec.exempt", &mut found);
        }
        "Limited" => {
            if !spec["exempt"].is_null() {
                found.forbidden("spec.exempt", "");
            }
            if limited.is_null() {
                found.required("spec.limited", "");
            } else {
                validate_shares(limited, "spec.limited", &mut found);
                validate_response(&limited["limitResponse"], &mut found);
            }
        }
        "" => found.required("spec.type", ""),
        other => found.not_supported("spec.type", other, &["Exempt", "Limited"]),
    }
    if let Some(fixed) = mandatory(priority_levels, name)
        && ["type", "limited"]
            .iter()
            .any(|field| fixed["spec"][field] != spec[field])
    {
        let except = if name == EXEMPT {
            " except the 'spec.exempt' field"
        } else {
            ""
        };
        found.invalid(
            "spec",
            spec.clone(),
            format!("spec of '{name}'{except} must equal the fixed value"),
        );
    }
    found.0
}

fn validate_shares(level: &Value, path: &str, found: &mut Findings) {
    let rows = [
        ("nominalConcurrencyShares", i64::MAX, NOT_NEGATIVE),
        (
            "lendablePercent",
            100,
            "must be between 0 and 100, inclusive",
        ),
        (
            "borrowingLimitPercent",
            i64::MAX,
            "if specified, must be a non-negative integer",
        ),
    ];
    for (field, max, detail) in rows {
        if let Some(value) = level[field]
            .as_i64()
            .filter(|value| !(0..=max).contains(value))
        {
            found.invalid(format!("{path}.{field}"), value, detail);
        }
    }
}

fn validate_response(response: &Value, found: &mut Findings) {
    let (path, queuing) = ("spec.limited.limitResponse.queuing", &response["queuing"]);
    match (text(&response["type"]), queuing.is_null()) {
        ("Reject", true) => {}
        ("Reject", false) => found.forbidden(path, ""),
        ("Queue", true) => found.required(path, ""),
        ("Queue", false) => validate_queuing(queuing, path, found),
        ("", _) => found.required("spec.limited.limitResponse.type", ""),
        (other, _) => found.not_supported(
            "spec.limited.limitResponse.type",
            other,
            &["Queue", "Reject"],
        ),
    }
}

fn validate_queuing(queuing: &Value, path: &str, found: &mut Findings) {
    let number = |field: &str| queuing[field].as_i64().unwrap_or_default();
    let (queues, hand) = (number("queues"), number("handSize"));
    for field in ["queueLengthLimit", "queues", "handSize"] {
        let problem = match field {
            _ if number(field) <= 0 => "must be positive".to_owned(),
            "queues" if queues > MAX_QUEUES => format!("must not be greater than {MAX_QUEUES}"),
            "handSize" if hand > queues => format!("should not be greater than queues ({queues})"),
            "handSize" if ((queues as f64).log2() * hand as f64).ceil() > MAX_HASH_BITS => format!(
                "required entropy bits of deckSize {queues} and handSize {hand} should not be greater than {MAX_HASH_BITS}"
            ),
            _ => continue,
        };
        found.invalid(format!("{path}.{field}"), number(field), problem);
    }
}
