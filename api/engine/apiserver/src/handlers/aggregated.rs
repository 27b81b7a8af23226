//! Proxies an authorized request to the extension API server of its group version, with the user in `X-Remote-*` headers.

use super::connect::forward::{self, Backend};
use crate::aggregator::{ApiService, identity_headers};
use crate::request::RequestContext;
use crate::request::query::decode;
use crate::request::request_info::RequestInfo;
use crate::response::{Body, Reply};
use crate::state::ApiState;
use http::{HeaderValue, Request, StatusCode, header};
use kinds::catalog::Catalog;
use replica::AUDIT_ID;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use types::error::StatusError;

/// How long a request for an unknown group version waits for this server to catch up.
const CATCH_UP_WAIT: Duration = Duration::from_secs(1);
const METRICS_GROUP: &str = "metrics.k8s.io";

/// The APIService that serves a request, unless this server does.
pub(crate) async fn service_of(
    api: &ApiState,
    catalog: &Catalog,
    info: &RequestInfo,
) -> Option<Arc<ApiService>> {
    let (group, version) = group_version(info)?;
    if group.is_empty() || Catalog::builtin().is_served(group, version) {
        return None;
    }
    // A fork has only the built-in metrics.
    if group == METRICS_GROUP && !api.registry().may_call_out() {
        return None;
    }
    let found = api.aggregator().find(group, version);
    let is_known = match &found {
        Some(service) => service.is_available(),
        None => catalog.is_served(group, version),
    };
    if is_known {
        return found;
    }
    // Another server may have acknowledged the APIService or its status. Without a majority, this server's state has to do.
    let deadline = Instant::now() + CATCH_UP_WAIT;
    drop(api.replica().linearizable(deadline).await);
    api.aggregator().find(group, version)
}

fn group_version(info: &RequestInfo) -> Option<(&str, &str)> {
    if let Some(path) = &info.resource {
        return Some((&path.group, &path.version));
    }
    let path = info.path.trim_prefix("/openapi/v3");
    let path = path.strip_prefix("/apis/")?.trim_end_matches('/');
    path.split_once('/')
        .filter(|(_, version)| !version.contains('/'))
}

pub(crate) async fn serve(
    call: &RequestContext,
    service: &ApiService,
    request: Request<Body>,
) -> Result<Reply, StatusError> {
    check(call, service, &request)?;
    let mut headers = identity_headers(&call.user).map_err(StatusError::bad_request)?;
    let audit_id = call.request().audit_id.to_string();
    if !request.headers().contains_key(AUDIT_ID)
        && let Ok(id) = HeaderValue::from_str(&audit_id)
    {
        headers.insert(AUDIT_ID, id);
    }
    let path = request.uri().path_and_query();
    let path = path.map_or("/", |path| path.as_str()).to_owned();
    let sending = async {
        let io = call
            .api
            .aggregator()
            .connect(service, call.user.share_holder())
            .await
            .map_err(|why| {
                StatusError::service_unavailable(format!("error trying to reach service: {why}"))
            })?;
        let backend = Backend {
            name: "service",
            io,
            permit: None,
            headers,
        };
        forward::send_to(backend, request, &path).await
    };
    // Only the head of the response has a deadline, because the body may be a watch.
    let response = timeout_at(call.deadline, sending).await.map_err(|_| {
        let name = &service.name;
        StatusError::timeout(&format!("the APIService {name} did not answer in time"), 0)
    })??;
    // The client would follow a redirect with its credentials. One that changes only the query is how OpenAPI names its current hash.
    let location = response.headers().get(header::LOCATION);
    if let Some(location) = location.filter(|_| response.status().is_redirection())
        && location.to_str().unwrap_or_default().split('?').next() != path.split('?').next()
    {
        let text = "the backend attempted to redirect this request, which is not permitted";
        return Ok(Reply::text(StatusCode::BAD_GATEWAY.as_u16(), text));
    }
    Ok(Reply::relayed(response))
}

fn check(
    call: &RequestContext,
    service: &ApiService,
    request: &Request<Body>,
) -> Result<(), StatusError> {
    let name = format!("{}/{}", service.group, service.version);
    if call.info.at.is_some() {
        return Err(StatusError::bad_request(format!(
            "{name} is served by an extension API server, whose objects are not in history; remove the /at/ prefix"
        )));
    }
    if !is_unambiguous(request.uri().path()) {
        return Err(StatusError::bad_request(
            "the path has an encoded slash, or a segment that is empty, \".\" or \"..\"",
        ));
    }
    if call.info.verb == "other" {
        return Err(StatusError::method_not_allowed());
    }
    let why = match &service.available {
        _ if !call.registry().may_call_out() => {
            "this cluster is a fork, which makes no outbound calls"
        }
        _ if service.is_available() => return Ok(()),
        [_, _, message] if message.is_empty() => "it has not been checked yet",
        [_, _, message] => message,
    };
    Err(StatusError::service_unavailable(format!(
        "service unavailable: {name}: {why}"
    )))
}

/// Whether the extension server will split the path as the authorizers saw it.
fn is_unambiguous(path: &str) -> bool {
    let segments = path.trim_suffix('/').split('/').skip(1);
    let mut segments = segments.map(|segment| decode(segment, false));
    segments.all(|segment| !matches!(&*segment, "" | "." | "..") && !segment.contains('/'))
}
