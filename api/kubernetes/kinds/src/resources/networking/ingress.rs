//! Ingress: rules by which an ingress controller routes HTTP requests to Services.

use super::{GROUP, addresses, ingressclass};
use crate::kind::{Column, Context, Hooks, KindRow, Subresource};
use crate::resources::checks::{Findings, range};
use crate::resources::formats::indexed;
use crate::resources::strategy::{count_generation, keep_status};
use crate::table::{AGE, NAME, age, column, name, or_none};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::error::FieldError;
use types::json::{items, text};
use types::names;

/// The annotation that named the class before there was `spec.ingressClassName`.
pub const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";
const HOSTS_SHOWN: usize = 3;
const NOT_AN_ADDRESS: &str = "must be a DNS name, not an IP address";

pub static KIND: KindRow = KindRow {
    group: GROUP,
    kind: "Ingress",
    plural: "ingresses",
    singular: "ingress",
    short_names: &["ing"],
    subresources: &[Subresource::Status],
    schema: "io.k8s.api.networking.v1.Ingress",
    columns: COLUMNS,
    generation: true,
    hooks: Hooks {
        prepare_create: |ingress, _| ingress["status"] = json!({"loadBalancer": {}}),
        prepare_update,
        validate,
        validate_status,
        warnings,
        cells,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "Class",
        "string",
        0,
        "The name of the IngressClass resource that should be used for additional configuration",
    ),
    column(
        "Hosts",
        "string",
        0,
        "Hosts that incoming requests are matched against before the ingress rule",
    ),
    column(
        "Address",
        "string",
        0,
        "Address is a list containing ingress points for the load-balancer",
    ),
    column(
        "Ports",
        "string",
        0,
        "Ports of TLS configurations that open",
    ),
    AGE,
];

fn cells(ingress: &Value, now_ms: i64) -> Vec<Value> {
    let spec = &ingress["spec"];
    let points = items(&ingress["status"]["loadBalancer"]["ingress"]).iter();
    let points: BTreeSet<&str> = points
        .filter_map(|point| point["ip"].as_str().or(point["hostname"].as_str()))
        .collect();
    vec![
        name(ingress),
        or_none(text(&spec["ingressClassName"])),
        json!(hosts_cell(items(&spec["rules"]))),
        json!(Vec::from_iter(points).join(",")),
        json!(if items(&spec["tls"]).is_empty() {
            "80"
        } else {
            "80, 443"
        }),
        age(ingress, now_ms),
    ]
}

fn hosts_cell(rules: &[Value]) -> String {
    let mut rest = rules.iter();
    let hosts: Vec<&str> = rest
        .by_ref()
        .filter_map(|rule| rule["host"].as_str())
        .take(HOSTS_SHOWN)
        .collect();
    match (hosts.is_empty(), rest.next()) {
        (true, _) => "*".to_owned(),
        (false, None) => hosts.join(","),
        (false, Some(_)) => format!(
            "{} + {} more...",
            hosts.join(","),
            rules.len() - HOSTS_SHOWN
        ),
    }
}

fn prepare_update(old: &Value, new: &mut Value, _: &Context) {
    keep_status(old, new);
    let changed = old["spec"] != new["spec"];
    count_generation(old, new, changed);
}

fn validate(ingress: &Value) -> Vec<FieldError> {
    let (spec, mut found) = (&ingress["spec"], Findings::new());
    if !spec["defaultBackend"].is_null() {
        validate_backend(&spec["defaultBackend"], "spec.defaultBackend", &mut found);
    } else if items(&spec["rules"]).is_empty() {
        found.invalid(
            "spec",
            Value::Null,
            "either `defaultBackend` or `rules` must be specified",
        );
    }
    for (at, rule) in indexed(&spec["rules"], "spec.rules") {
        if addresses::parse_ip(text(&rule["host"])).is_some() {
            found.invalid(format!("{at}.host"), rule["host"].clone(), NOT_AN_ADDRESS);
        }
        found.format_unless_empty(format!("{at}.host"), &rule["host"], host);
        if !rule["http"].is_null() {
            found.requires_fields(&format!("{at}.http"), &rule["http"], &["paths"]);
        }
        for (at, route) in indexed(&rule["http"]["paths"], format!("{at}.http.paths")) {
            validate_route(route, &at, &mut found);
        }
    }
    for (at, tls) in indexed(&spec["tls"], "spec.tls") {
        for (at, name) in indexed(&tls["hosts"], format!("{at}.hosts")) {
            found.has_format(at, name, host);
        }
        found.format_unless_empty(
            format!("{at}.secretName"),
            &tls["secretName"],
            names::subdomain,
        );
    }
    let (class, metadata) = (&spec["ingressClassName"], &ingress["metadata"]);
    found.format_if_set("spec.ingressClassName", class, names::subdomain);
    // An update may make them differ, so that an Ingress can move to another controller.
    let is_new = metadata["creationTimestamp"].is_null();
    let annotation = &metadata["annotations"][CLASS_ANNOTATION];
    if is_new && !class.is_null() && !annotation.is_null() && annotation != class {
        found.invalid(
            format!("annotations.{CLASS_ANNOTATION}"),
            annotation.clone(),
            "must match `ingressClassName` when both are specified",
        );
    }
    found.0
}

/// A subdomain, whose first label may be `*`.
fn host(name: &str) -> Vec<String> {
    if !name.contains('*') {
        return names::subdomain(name);
    }
    if name
        .strip_prefix("*.")
        .is_some_and(|rest| names::subdomain(&format!("a.{rest}")).is_empty())
    {
        return Vec::new();
    }
    vec![
        "a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain, which must consist of lower case \
         alphanumeric characters, '-' or '.' and end with an alphanumeric character (e.g. '*.example.com', regex used for validation is \
         '\\*\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
            .to_owned(),
    ]
}

fn validate_route(route: &Value, path: &str, found: &mut Findings) {
    let (url, at) = (text(&route["path"]), format!("{path}.path"));
    match route["pathType"].as_str() {
        None => return found.required(format!("{path}.pathType"), "pathType must be specified"),
        Some("ImplementationSpecific") if url.is_empty() || url.starts_with('/') => {}
        Some("ImplementationSpecific") => found.invalid(at, url, "must be an absolute path"),
        Some("Exact" | "Prefix") => {
            if !url.starts_with('/') {
                found.invalid(&at, url, "must be an absolute path");
            }
            for part in ["//", "/./", "/../", "%2f", "%2F"]
                .into_iter()
                .filter(|part| url.contains(part))
            {
                found.invalid(&at, url, format!("must not contain '{part}'"));
            }
            for end in ["/..", "/."].into_iter().filter(|end| url.ends_with(end)) {
                found.invalid(&at, url, format!("cannot end with '{end}'"));
            }
        }
        Some(other) => found.not_supported(
            format!("{path}.pathType"),
            other,
            &["Exact", "ImplementationSpecific", "Prefix"],
        ),
    }
    validate_backend(&route["backend"], &format!("{path}.backend"), found);
}

fn validate_backend(backend: &Value, path: &str, found: &mut Findings) {
    let service = match (&backend["service"], &backend["resource"]) {
        (Value::Null, Value::Null) => {
            return found.invalid(path, "", "resource or service backend is required");
        }
        (Value::Null, resource) => {
            return ingressclass::validate_reference(resource, &format!("{path}.resource"), found);
        }
        (service, Value::Null) => service,
        _ => return found.invalid(path, "", "cannot set both resource and service backends"),
    };
    found.requires_format(
        format!("{path}.service.name"),
        &service["name"],
        names::label,
    );
    let port = &service["port"];
    match (
        text(&port["name"]),
        port["number"].as_i64().unwrap_or_default(),
    ) {
        ("", 0) => found.required(path, "port name or number is required"),
        ("", 1..=65_535) => {}
        ("", number) => found.invalid(
            format!("{path}.service.port.number"),
            number,
            range(1, 65_535),
        ),
        (_, 0) => found.has_format(
            format!("{path}.service.port.name"),
            &port["name"],
            names::port_name,
        ),
        _ => found.invalid(path, "", "cannot set both port name & port number"),
    }
}

fn validate_status(_: &Value, ingress: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    for (at, point) in indexed(
        &ingress["status"]["loadBalancer"]["ingress"],
        "status.loadBalancer.ingress",
    ) {
        found.format_unless_empty(format!("{at}.ip"), &point["ip"], addresses::ip);
        found.format_unless_empty(
            format!("{at}.hostname"),
            &point["hostname"],
            names::subdomain,
        );
        if addresses::parse_ip(text(&point["hostname"])).is_some() {
            found.invalid(
                format!("{at}.hostname"),
                point["hostname"].clone(),
                NOT_AN_ADDRESS,
            );
        }
    }
    found.0
}

fn warnings(old: Option<&Value>, ingress: &Value) -> Vec<String> {
    let has_annotation = !ingress["metadata"]["annotations"][CLASS_ANNOTATION].is_null();
    let is_deprecated =
        old.is_none() && has_annotation && ingress["spec"]["ingressClassName"].is_null();
    Vec::from_iter(is_deprecated.then(|| format!("annotation {CLASS_ANNOTATION:?} is deprecated, please use 'spec.ingressClassName' instead")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::sample::Sample;

    fn ingress() -> Sample {
        Sample::new(
            &KIND,
            "{spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}}",
        )
    }

    fn route(fields: &str) -> String {
        format!(
            "{{spec: {{rules: [{{http: {{paths: [{{{fields}, backend: {{resource: {{kind: Bucket, name: a}}}}}}]}}}}]}}}}"
        )
    }

    #[test]
    fn an_ingress_is_printed() {
        assert_eq!(ingress().row(), "a|<none>|*||80|5s");
        let served = ingress()
            .updated("{spec: {ingressClassName: c, tls: [{}], rules: [{host: a}, {host: b}, {host: '*.c'}, {host: d}]}}")
            .with_status("{status: {loadBalancer: {ingress: [{hostname: lb}, {ip: 10.0.0.1}]}}}");
        assert_eq!(
            served.row(),
            "a|c|a,b,*.c + 1 more...|10.0.0.1,lb|80, 443|5s"
        );
        assert_eq!(served.stored["metadata"]["generation"], 2);
    }

    #[test]
    fn an_ingress_is_validated() {
        ingress().check_creates(&[
            ("{spec: null}", &["spec: either"]),
            (
                "{spec: {defaultBackend: {service: null}}}",
                &["spec.defaultBackend: is required"],
            ),
            (
                "{spec: {defaultBackend: {resource: {kind: A, name: a}}}}",
                &["spec.defaultBackend: both resource and service"],
            ),
            (
                "{spec: {defaultBackend: {service: {port: {name: http}}}}}",
                &["spec.defaultBackend: both port name"],
            ),
            (
                "{spec: {defaultBackend: {service: {port: {number: 65536}}}}}",
                &["spec.defaultBackend.service.port.number: between 1"],
            ),
            (
                "{spec: {rules: [{host: 'a.*'}, {http: {}}]}}",
                &[
                    "spec.rules[0].host: wildcard",
                    "spec.rules[1].http.paths: Required",
                ],
            ),
            (
                "{spec: {tls: [{hosts: [A], secretName: B}]}}",
                &[
                    "spec.tls[0].hosts[0]: RFC 1123",
                    "spec.tls[0].secretName: RFC 1123",
                ],
            ),
            (&route("pathType: Prefix, path: /a"), &[]),
            (
                &route("pathType: Exact, path: a//."),
                &[
                    "spec.rules[0].http.paths[0].path: absolute",
                    "spec.rules[0].http.paths[0].path: '//'",
                    "spec.rules[0].http.paths[0].path: cannot end",
                ],
            ),
            (
                &route("pathType: Regex"),
                &["spec.rules[0].http.paths[0].pathType: Unsupported"],
            ),
        ]);
        ingress().check_status_updates(&[(
            "{status: {loadBalancer: {ingress: [{ip: a, hostname: 10.0.0.1}]}}}",
            &[
                "status.loadBalancer.ingress[0].ip: valid IP",
                "status.loadBalancer.ingress[0].hostname: not an IP address",
            ],
        )]);
    }

    #[test]
    fn the_class_annotation_is_deprecated() {
        let annotated =
            ingress().with("{metadata: {annotations: {kubernetes.io/ingress.class: old}}}");
        assert_eq!(
            (ingress().warnings().len(), annotated.warnings().len()),
            (0, 1)
        );
        annotated.check_creates(&[(
            "{spec: {ingressClassName: new}}",
            &["annotations.kubernetes.io/ingress.class: must match"],
        )]);
        annotated.check_updates(&[("{spec: {ingressClassName: new}}", &[])]);
    }
}
