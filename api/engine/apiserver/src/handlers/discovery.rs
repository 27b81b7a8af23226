//! The non-resource paths: discovery and OpenAPI, from the request's catalog, and version, health and metrics.

use super::resource_metrics::{self, discovery::with_group};
use super::{health, openapi};
use crate::request::RequestContext;
use crate::request::negotiate::{Accept, Encoding};
use crate::request::request_info::ResourcePath;
use crate::response::Reply;
use kinds::discovery::{self, Aggregated, version};
use serde_json::{Value, json};
use types::error::StatusError;
use types::json::items;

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
            .map_or_else(page_not_found, |group| document(call, group)),
        ["apis", group, version] if catalog.discovery().group(group).is_some() => {
            found(call, catalog.discovery().resources(group, version))
        }
        ["openapi", path @ ..] => openapi::serve(call, path).unwrap_or_else(page_not_found),
        ["version"] => document(
            call,
            &version::document(types::build::current(), &platform()),
        ),
        ["healthz" | "livez" | "readyz", check @ ..] => health::serve(call, parts[0], check)
            .await
            .map_or_else(page_not_found, Ok),
        ["metrics", "slis"] => Ok(health::indicators(call).await),
        [] => document(call, &index(call)),
        ["metrics"] => Ok(Reply::new(
            200,
            crate::metrics::CONTENT_TYPE,
            call.api.metrics().print(
                call.api.catalogs(),
                &call.api.aggregator().availability(),
                crate::flow_control::nominal_seats(&call.replica().view()),
                &version::document(types::build::current(), &platform()),
            ),
        )),
        _ => page_not_found(),
    }
}

/// The document at `/`.
fn index(call: &RequestContext) -> Value {
    let fixed = [
        "/api",
        "/api/v1",
        "/apis",
        "/apis/",
        "/metrics",
        "/metrics/slis",
        "/openapi/v2",
        "/openapi/v3",
        "/openapi/v3/",
        "/version",
    ];
    let mut paths = Vec::from_iter(
        fixed
            .map(str::to_owned)
            .into_iter()
            .chain(health::paths(&call.api)),
    );
    for group in items(&all_groups(call, call.catalog.discovery().groups())["groups"]) {
        let versions = items(&group["versions"])
            .iter()
            .map(|version| &version["groupVersion"]);
        paths.extend(
            versions
                .chain([&group["name"]])
                .map(|name| format!("/apis/{}", types::json::text(name))),
        );
    }
    paths.sort();
    json!({"paths": paths})
}

/// `/apis` in either form, with the groups that are not in the catalog.
fn all_groups(call: &RequestContext, of_catalog: &Value) -> Value {
    let is_replaced =
        call.info.at.is_none() && call.api.aggregator().has_group(resource_metrics::GROUP);
    let mut document = if is_replaced {
        of_catalog.clone()
    } else {
        with_group(&call.catalog, of_catalog)
    };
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
    page_not_found()
}

/// For a path outside every served API group. Inside one, the error is [`StatusError::no_such_path`].
fn page_not_found() -> Result<Reply, StatusError> {
    Err(StatusError::new(
        404,
        "NotFound",
        "404 page not found",
        Value::Null,
    ))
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
