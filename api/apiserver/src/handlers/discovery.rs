//! The non-resource paths: discovery and OpenAPI, from the request's catalog, and version, health and metrics.

use super::openapi;
use super::resource_metrics::{self, discovery::with_group};
use crate::request::RequestContext;
use crate::request::negotiate::{Accept, Encoding};
use crate::request::request_info::ResourcePath;
use crate::response::Reply;
use kinds::discovery::{self, Aggregated, version};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;
use types::error::StatusError;
use types::json::items;

/// Less than those who probe wait for an answer.
const READY_WAIT: Duration = Duration::from_secs(2);

pub(crate) async fn serve(call: &RequestContext) -> Result<Reply, StatusError> {
    let path = call.info.path.trim_end_matches('/');
    let parts: Vec<&str> = path.split('/').skip(1).collect();
    let known = matches!(
        parts.as_slice(),
        [
            "api" | "apis" | "openapi" | "version" | "healthz" | "livez" | "readyz" | "metrics",
            ..
        ]
    );
    if call.info.verb != "get" && known {
        return Err(StatusError::method_not_allowed());
    }
    let catalog = &call.catalog;
    match parts.as_slice() {
        ["api"] => Ok(match Accept::aggregated(&call.accept_header()) {
            Some((encoding, form)) => aggregated(
                call,
                catalog.discovery().aggregated_core(form),
                encoding,
                form,
            ),
            None => document(
                call,
                &discovery::core_versions(&call.api.settings().advertise),
            )?,
        }),
        ["apis"] => Ok(match Accept::aggregated(&call.accept_header()) {
            Some((encoding, form)) => aggregated(
                call,
                &all_groups(call, catalog.discovery().aggregated_groups(form)),
                encoding,
                form,
            ),
            None => document(call, &all_groups(call, catalog.discovery().groups()))?,
        }),
        ["apis", group] if call.info.at.is_none() && call.api.aggregator().has_group(group) => {
            found(call, extended_group(call, group).as_ref())
        }
        ["api", version] => found(call, catalog.discovery().resources("", version)),
        ["apis", group, path @ ..] if resource_metrics::is_for(catalog, group) => {
            found(call, resource_metrics::discovery::document(path).as_ref())
        }
        ["apis", group] => catalog
            .discovery()
            .group(group)
            .map_or_else(|| Ok(not_found_page()), |group| document(call, group)),
        ["apis", group, version] if catalog.discovery().group(group).is_some() => {
            found(call, catalog.discovery().resources(group, version))
        }
        ["openapi", path @ ..] => {
            openapi::serve(call, path).unwrap_or_else(|| Ok(not_found_page()))
        }
        ["version"] => document(
            call,
            &version::document(types::build::current(), &platform()),
        ),
        ["healthz" | "livez" | "readyz", check @ ..] => Ok(health(call, parts[0], check).await),
        ["metrics"] => Ok(Reply::new(
            200,
            "application/openmetrics-text; version=1.0.0; charset=utf-8",
            call.api.metrics().print(call.api.catalogs()),
        )),
        _ => Ok(not_found_page()),
    }
}

/// `/apis` in either form, with the groups that are not in the catalog.
fn all_groups(call: &RequestContext, of_catalog: &Value) -> Value {
    let mut document = with_group(&call.catalog, of_catalog);
    if call.info.at.is_none() {
        call.api.aggregator().extend_discovery(&mut document);
    }
    document
}

/// The `APIGroup` of a group that has aggregated versions, and perhaps local ones.
fn extended_group(call: &RequestContext, name: &str) -> Option<Value> {
    let all = all_groups(call, call.catalog.discovery().groups());
    let mut groups = items(&all["groups"]).iter();
    let mut group = groups.find(|group| group["name"] == name)?.clone();
    (group["kind"], group["apiVersion"]) = (json!("APIGroup"), json!("v1"));
    Some(group)
}

/// Answers a resource path that is not in the catalog.
pub(crate) fn unknown(call: &RequestContext, path: &ResourcePath) -> Result<Reply, StatusError> {
    let group_known =
        path.group.is_empty() || call.catalog.discovery().group(&path.group).is_some();
    if group_known && (call.catalog.is_served(&path.group, &path.version) || !path.group.is_empty())
    {
        return Err(StatusError::no_such_path());
    }
    Ok(not_found_page())
}

fn not_found_page() -> Reply {
    Reply::text(404, "404 page not found\n")
}

fn found(call: &RequestContext, document_found: Option<&Value>) -> Result<Reply, StatusError> {
    document(call, document_found.ok_or_else(StatusError::no_such_path)?)
}

/// These documents have one form; who asks for tables of them gets them as they are.
fn document(call: &RequestContext, value: &Value) -> Result<Reply, StatusError> {
    let accept = call.accept().unwrap_or(Accept::JSON);
    Ok(Reply::value(accept, 200, value))
}

fn aggregated(call: &RequestContext, value: &Value, encoding: Encoding, form: Aggregated) -> Reply {
    let hash = discovery::hash(value);
    openapi::unless_cached(call, &format!("{hash}-{encoding:?}"), &|| {
        let mut reply = Reply::encoded(encoding, 200, value);
        reply.content_type += &form.parameters();
        reply
    })
}

fn platform() -> String {
    let architecture = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    format!("{}/{architecture}", std::env::consts::OS)
}

/// `ok`, or what is wrong. Live: the process answers, and its log is sound. Ready and healthy: a majority confirms its leader too, for load
/// balancers ask `healthz`, and must not send clients to a server that serves nobody; and a new cluster has the namespaces that they create
/// their objects in.
async fn health(call: &RequestContext, endpoint: &str, check: &[&str]) -> Reply {
    let further = &call.api.readiness;
    let mut names = vec!["ping", "log"];
    if endpoint != "livez" {
        names.extend(["leader", "secrets-key"]);
        names.extend(further.iter().map(|check| check.name));
    }
    let excluded: Vec<&str> = call.query.all("exclude").collect();
    let mut checks: Vec<(&str, Option<String>)> = Vec::new();
    for name in &names {
        // Only what is asked for is run: `healthz/ping` must not wait for a leader.
        if excluded.contains(name) || check.first().is_some_and(|one| one != name) {
            continue;
        }
        let fault = match *name {
            "log" => call.replica().node().status().failed,
            "leader" => {
                let deadline = call.deadline.min(Instant::now() + READY_WAIT);
                let confirmed = call.replica().linearizable(deadline).await;
                confirmed.err().map(|error| error.to_string())
            }
            "secrets-key" => call.registry().secrets().fault(&call.replica().view()),
            name => {
                let check = further.iter().find(|check| check.name == name);
                check.and_then(|check| (check.fault)(call.replica()))
            }
        };
        checks.push((*name, fault));
    }
    if let [one] = check {
        return match checks.iter().find(|(name, _)| name == one) {
            None => not_found_page(),
            Some((_, None)) => Reply::text(200, "ok"),
            Some((_, Some(fault))) => Reply::text(500, format!("internal server error: {fault}\n")),
        };
    }
    if !check.is_empty() {
        return not_found_page();
    }
    let failed = checks.iter().any(|(_, fault)| fault.is_some());
    if !failed && call.query.get("verbose").is_none() {
        return Reply::text(200, "ok");
    }
    let lines: String = checks
        .iter()
        .map(|(name, fault)| match fault {
            None => format!("[+]{name} ok\n"),
            Some(fault) => format!("[-]{name} failed: {fault}\n"),
        })
        .collect();
    let last = if failed { "failed" } else { "passed" };
    Reply::text(
        if failed { 500 } else { 200 },
        format!("{lines}{endpoint} check {last}\n"),
    )
}
