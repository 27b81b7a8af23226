//! Describes a request and its response to kube-apiserver's request metrics.

use crate::metrics::requests::{Answer, Requests, Route};
use crate::request::headers::text;
use crate::request::request_info::RequestInfo;
use crate::response::Body;
use http::{HeaderMap, Response, header};
use http_body_util::BodyExt;
use kinds::catalog::Catalog;

/// As in Kubernetes, these are labelled as subresources.
const PATHS: [&str; 6] = [
    "/healthz",
    "/livez",
    "/readyz",
    "/metrics",
    "/metrics/slis",
    "/version",
];

pub(crate) fn route(catalog: &Catalog, info: &RequestInfo, headers: &HeaderMap) -> Route {
    let verb = match info.verb {
        _ if info.connects() => "CONNECT",
        "get" => "GET",
        "list" => "LIST",
        "watch" => "WATCH",
        "create" | "post" => "POST",
        "update" | "put" => "PUT",
        "patch" if text(headers, header::CONTENT_TYPE).starts_with("application/apply-patch") => {
            "APPLY"
        }
        "patch" => "PATCH",
        "delete" | "deletecollection" => "DELETE",
        _ => "other",
    };
    let Some(path) = &info.resource else {
        let subresource = PATHS
            .into_iter()
            .find(|path| *path == info.path)
            .unwrap_or_default();
        return Route {
            verb,
            subresource,
            ..Route::default()
        };
    };
    let kind = catalog.by_plural(&path.group, &path.version, &path.resource);
    let is_served = kind.is_some()
        || catalog
            .virtual_by_plural(&path.group, &path.version, &path.resource)
            .is_some();
    let mut subresources = kind
        .into_iter()
        .flat_map(|kind| kind.subresources())
        .map(|it| it.name());
    Route {
        resource: is_served
            .then(|| [&path.group, &path.version, &path.resource].map(String::clone)),
        subresource: subresources
            .find(|name| *name == path.subresource)
            .unwrap_or_default(),
        scope: match (
            path.name.is_empty() && verb != "POST",
            path.namespace.is_empty(),
        ) {
            (false, _) => "resource",
            (true, false) => "namespace",
            (true, true) => "cluster",
        },
        verb,
    }
}

pub(crate) fn record(
    requests: &Requests,
    route: Route,
    answer: &Answer,
    response: Response<Body>,
) -> Response<Body> {
    let Some(open) = requests.answered(route, answer) else {
        return response;
    };
    response.map(|body| {
        body.map_err(move |error| {
            let _held = &open;
            error
        })
        .boxed_unsync()
    })
}
