//! The spec of a ResourceClaim: requests for devices, constraints among them, and their configuration.

use crate::resources::checks::Findings;
use crate::resources::formats::{ABOVE_ZERO, indexed, items_mut};
use crate::resources::resource::fields::{self, bounded, bounded_set};
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{ensure_map, items, set_default_zero, text};
use types::names;

const REQUESTS_MAX: usize = 32;
const ALTERNATIVES_MAX: usize = 8;
const CONSTRAINTS_MAX: usize = 32;
const ONE_FORM: &str = "exactly one of `exactly` or `firstAvailable` is required";

pub(super) fn default(spec: &mut Value) {
    for request in items_mut(spec, "/devices/requests") {
        request
            .get_mut("exactly")
            .into_iter()
            .for_each(default_request);
        items_mut(request, "/firstAvailable")
            .iter_mut()
            .for_each(default_request);
    }
}

fn default_request(request: &mut Value) {
    set_default_zero(ensure_map(request), "allocationMode", "ExactCount");
    if request["allocationMode"] == "ExactCount" {
        set_default_zero(ensure_map(request), "count", 1);
    }
}

/// The names by which other fields refer to a claim's requests: `request` and `request/alternative`.
pub(super) struct RequestNames(BTreeSet<String>);

impl RequestNames {
    pub fn of(spec: &Value) -> Self {
        let mut all = BTreeSet::new();
        for request in items(&spec["devices"]["requests"])
            .iter()
            .take(REQUESTS_MAX)
        {
            let name = text(&request["name"]);
            let alternatives = items(&request["firstAvailable"])
                .iter()
                .take(ALTERNATIVES_MAX);
            all.extend(
                alternatives.map(|alternative| format!("{name}/{}", text(&alternative["name"]))),
            );
            all.insert(name.to_owned());
        }
        Self(all)
    }

    pub fn check(&self, name: &Value, path: String, found: &mut Findings) {
        if !self.0.contains(text(name)) {
            found.invalid(path, text(name), "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'");
        }
    }

    /// The list `requests` of a constraint or a configuration.
    pub fn check_list(&self, object: &Value, path: &str, found: &mut Findings) {
        for (at, name) in bounded_set(object, path, "requests", "", REQUESTS_MAX, found) {
            self.check(name, at, found);
        }
    }
}

pub(super) fn validate(spec: &Value, path: &str, found: &mut Findings) {
    let (devices, path, known) = (
        &spec["devices"],
        format!("{path}.devices"),
        RequestNames::of(spec),
    );
    for (at, request) in bounded_set(devices, &path, "requests", "name", REQUESTS_MAX, found) {
        found.has_format(format!("{at}.name"), &request["name"], names::label);
        match (
            request["exactly"].is_null(),
            items(&request["firstAvailable"]).is_empty(),
        ) {
            (true, true) => found.required(at, ONE_FORM),
            (false, false) => found.invalid(
                at,
                Value::Null,
                format!("{ONE_FORM}, but multiple fields are set"),
            ),
            (false, true) => validate_request(&request["exactly"], &format!("{at}.exactly"), found),
            (true, false) => {
                for (at, alternative) in bounded_set(
                    request,
                    &at,
                    "firstAvailable",
                    "name",
                    ALTERNATIVES_MAX,
                    found,
                ) {
                    found.has_format(format!("{at}.name"), &alternative["name"], names::label);
                    validate_request(alternative, &at, found);
                }
            }
        }
    }
    for (at, constraint) in bounded(devices, &path, "constraints", CONSTRAINTS_MAX, found) {
        known.check_list(constraint, &at, found);
        let Some(key) = ["matchAttribute", "distinctAttribute"]
            .into_iter()
            .find(|key| !constraint[*key].is_null())
        else {
            found.required(at, r#"exactly one of "matchAttribute" or "distinctAttribute" is required, but multiple fields are set"#);
            continue;
        };
        let (name, at) = (text(&constraint[key]), format!("{at}.{key}"));
        fields::attribute_name(name, &at, found);
        if !name.contains('/') {
            found.invalid(
                at,
                name,
                "a fully qualified name must be a domain and a name separated by a slash",
            );
        }
    }
    for (at, config) in bounded(devices, &path, "config", fields::CONFIGS_MAX, found) {
        known.check_list(config, &at, found);
        fields::configuration(config, &at, found);
    }
}

fn validate_request(request: &Value, path: &str, found: &mut Findings) {
    found.requires_format(
        format!("{path}.deviceClassName"),
        &request["deviceClassName"],
        names::subdomain,
    );
    fields::selectors(request, path, found);
    match (
        text(&request["allocationMode"]),
        request["count"].as_i64().unwrap_or_default(),
    ) {
        ("All", 0) | ("ExactCount", 1..) => {}
        ("All", count) => found.invalid(
            format!("{path}.count"),
            count,
            "must not be specified when allocationMode is 'All'",
        ),
        ("ExactCount", count) => found.invalid(format!("{path}.count"), count, ABOVE_ZERO),
        (mode, _) => found.not_supported(
            format!("{path}.allocationMode"),
            mode,
            &["All", "ExactCount"],
        ),
    }
    validate_tolerations(request, path, found);
}

/// Of a request, or of the result that copies them.
pub(super) fn validate_tolerations(holder: &Value, path: &str, found: &mut Findings) {
    for (at, toleration) in indexed(&holder["tolerations"], format!("{path}.tolerations")) {
        found.format_unless_empty(
            format!("{at}.key"),
            &toleration["key"],
            names::qualified_name,
        );
        found.one_of(
            format!("{at}.operator"),
            &toleration["operator"],
            &["Equal", "Exists"],
        );
        found.format_unless_empty(
            format!("{at}.value"),
            &toleration["value"],
            match text(&toleration["operator"]) {
                "Exists" => |_| vec!["must be empty for operator `Exists`".to_owned()],
                _ => names::label_value,
            },
        );
        found.supported_if_set(
            format!("{at}.effect"),
            &toleration["effect"],
            fields::TAINT_EFFECTS,
        );
    }
}
