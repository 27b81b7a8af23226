//! APIService: names the server of a group version, which is this one or a Service.

use super::local;
use crate::kind::{Column, Context, Hooks, KindRow, NameRule, Subresource};
use crate::resources::checks::{Findings, range};
use crate::resources::status::keep_all_but_status_and_managers;
use crate::resources::strategy::keep_status;
use crate::table::{AGE, NAME, age, column, name};
use encoding::go::go_quote;
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{items, set_default, text};
use types::names;

pub static KIND: KindRow = KindRow {
    group: "apiregistration.k8s.io",
    kind: "APIService",
    plural: "apiservices",
    singular: "apiservice",
    categories: &["api-extensions"],
    namespaced: false,
    subresources: &[Subresource::Status],
    schema: "io.k8s.kube-aggregator.pkg.apis.apiregistration.v1.APIService",
    name_rule: NameRule::PathSegment,
    columns: COLUMNS,
    unconditional_update: false,
    hooks: Hooks {
        default,
        prepare_create,
        prepare_update: |old, new, _| keep_status(old, new),
        prepare_status: |old, new, _| keep_all_but_status_and_managers(old, new),
        validate,
        validate_status,
        cells,
        restore: &local::Restore,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "Service",
        "string",
        0,
        "The reference to the service that hosts this API endpoint.",
    ),
    column(
        "Available",
        "string",
        0,
        "Whether this service is available.",
    ),
    AGE,
];

fn cells(object: &Value, now_ms: i64) -> Vec<Value> {
    let service = match &object["spec"]["service"] {
        Value::Null => "Local".to_owned(),
        service => format!("{}/{}", text(&service["namespace"]), text(&service["name"])),
    };
    let mut conditions = items(&object["status"]["conditions"]).iter();
    let condition = conditions.find(|condition| condition["type"] == "Available");
    let available = match condition.map(|found| (text(&found["status"]), text(&found["reason"]))) {
        None => "Unknown".to_owned(),
        Some((status @ "True", _) | (status, "")) => status.to_owned(),
        Some((status, reason)) => format!("{status} ({reason})"),
    };
    vec![
        name(object),
        json!(service),
        json!(available),
        age(object, now_ms),
    ]
}

fn default(object: &mut Value) {
    if let Some(Value::Object(service)) = object.pointer_mut("/spec/service") {
        set_default(service, "port", 443);
    }
}

fn prepare_create(object: &mut Value, context: &Context) {
    object["status"] = match object["spec"]["service"] {
        Value::Null => json!({"conditions": [{
            "type": "Available", "status": "True", "lastTransitionTime": context.now,
            "reason": "Local", "message": "Local APIServices are always available",
        }]}),
        _ => json!({}),
    };
}

fn validate(object: &Value) -> Vec<FieldError> {
    let (spec, mut found) = (&object["spec"], Findings::new());
    let (group, version) = (text(&spec["group"]), text(&spec["version"]));
    let (name, expected) = (
        text(&object["metadata"]["name"]),
        format!("{version}.{group}"),
    );
    if name != expected && !name.is_empty() {
        let detail = format!(
            "must be `spec.version+\".\"+spec.group`: {}",
            go_quote(&expected)
        );
        found.invalid("metadata.name", name, detail);
    }
    if !group.is_empty() {
        found.all("spec.group", group, names::subdomain(group));
    } else if version != "v1" {
        found.required(
            "spec.group",
            "only v1 may have an empty group and it better be legacy kube",
        );
    }
    found.all("spec.version", version, names::rfc1035_label(version));
    for (field, max) in [("groupPriorityMinimum", 20_000), ("versionPriority", 1000)] {
        let priority = spec[field].as_i64().unwrap_or_default();
        if !(1..=max).contains(&priority) {
            found.invalid(
                format!("spec.{field}"),
                priority,
                format!("must be positive and less than {max}"),
            );
        }
    }
    validate_server(spec, &mut found);
    found.0
}

fn validate_server(spec: &Value, found: &mut Findings) {
    let bundle_bytes = text(&spec["caBundle"]).trim_end_matches('=').len() * 3 / 4;
    let (insecure_path, is_insecure) = (
        "spec.insecureSkipTLSVerify",
        spec["insecureSkipTLSVerify"] == true,
    );
    let service = &spec["service"];
    if service.is_null() {
        if bundle_bytes > 0 {
            found.invalid(
                "spec.caBundle",
                format!("{bundle_bytes} bytes"),
                "local APIServices may not have a caBundle",
            );
        }
        if is_insecure {
            found.invalid(
                insecure_path,
                true,
                "local APIServices may not have insecureSkipTLSVerify",
            );
        }
        return;
    }
    for field in ["namespace", "name"] {
        if text(&service[field]).is_empty() {
            found.required(format!("spec.service.{field}"), "");
        }
    }
    if let Some(port @ (..1 | 65536..)) = service["port"].as_i64() {
        found.invalid(
            "spec.service.port",
            port,
            format!("port is not valid: {}", range(1, 65535)),
        );
    }
    if is_insecure && bundle_bytes > 0 {
        found.invalid(
            insecure_path,
            true,
            "may not be true if caBundle is present",
        );
    }
}

fn validate_status(_: &Value, object: &Value) -> Vec<FieldError> {
    let statuses = ["True", "False", "Unknown"];
    let mut found = Findings::new();
    for (index, condition) in items(&object["status"]["conditions"]).iter().enumerate() {
        let status = text(&condition["status"]);
        if !statuses.contains(&status) {
            found.not_supported(
                format!("status.conditions[{index}].status"),
                status,
                &statuses,
            );
        }
    }
    found.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::recorded::{context, decoded, messages};

    fn created(patch: Value) -> Value {
        let mut spec = json!({"group": "a.io", "version": "v1", "groupPriorityMinimum": 100, "versionPriority": 1});
        json_patch::merge(&mut spec, &patch);
        let mut object = decoded(
            &KIND.to_kind(),
            json!({"metadata": {"name": "v1.a.io"}, "spec": spec}),
        );
        prepare_create(&mut object, &context());
        object
    }

    #[test]
    fn validation() {
        let rows: &[(Value, &[&str])] = &[
            (json!({}), &[]),
            (
                json!({"service": {"namespace": "n", "name": "s"}, "insecureSkipTLSVerify": true}),
                &[],
            ),
            (
                json!({"group": null, "version": "v2"}),
                &["metadata.name must be `spec.version", "spec.group only v1"],
            ),
            (
                json!({"versionPriority": 1001}),
                &["spec.versionPriority must be positive and less than 1000"],
            ),
            (
                json!({"caBundle": "YQ=="}),
                &["spec.caBundle local APIServices"],
            ),
            (
                json!({"service": {"name": "s", "port": 0}, "caBundle": "YQ==", "insecureSkipTLSVerify": true}),
                &[
                    "spec.service.namespace ",
                    "spec.service.port port is not",
                    "spec.insecureSkipTLSVerify may not",
                ],
            ),
        ];
        for (patch, expected) in rows {
            messages(
                &patch.to_string(),
                validate(&created(patch.clone())),
                expected,
            );
        }
    }

    #[test]
    fn only_a_local_service_is_available_at_once() {
        assert_eq!(
            json!(cells(&created(json!({})), 0)[1..3]),
            json!(["Local", "True"])
        );
        let mut remote = created(json!({"service": {"namespace": "n", "name": "s"}}));
        assert_eq!(remote["spec"]["service"]["port"], 443);
        assert_eq!(json!(cells(&remote, 0)[1..3]), json!(["n/s", "Unknown"]));
        remote["status"] =
            json!({"conditions": [{"type": "Available", "status": "No", "reason": "Down"}]});
        assert_eq!(cells(&remote, 0)[2], "No (Down)");
        messages(
            "status",
            validate_status(&remote, &remote),
            &["status.conditions[0].status supported"],
        );
    }
}
