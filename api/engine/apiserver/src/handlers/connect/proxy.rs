//! `…/pods/[scheme:]name[:port]/proxy/PATH`, and the same for services and nodes: finds the backend and passes the request on.
//!
//! A service leads only to pods: an endpoint counts only if it refers to a pod that has the endpoint's address.

use super::links::Links;
use super::{forward, invalid_port, node, open, port_number, tunnel_request};
use crate::handlers::{read, review};
use crate::request::{RequestContext, Target, query};
use crate::response::{self, Body, Reply};
use crate::service_endpoints::{is_tcp, name_of, number_of, pod_of, ready_endpoints, service_port};
use agent_protocol::proto::PodPort;
use agent_protocol::proto::tunnel_request::Target as To;
use http::{HeaderName, Method, Request, Response, StatusCode, header};
use kinds::kind::Subresource;
use serde_json::{Value, json};
use types::error::StatusError;
use types::json::{items, text};

/// The slashes of `/api/v1/namespaces/NAMESPACE/pods/NAME/proxy`.
const NAMESPACED_PREFIX_SLASHES: usize = 7;
/// The slashes of `/api/v1/nodes/NAME/proxy`.
const NODE_PREFIX_SLASHES: usize = 5;

pub(super) async fn serve(
    call: &RequestContext,
    mut target: Target,
    mut request: Request<Body>,
) -> Result<Reply, StatusError> {
    let uri = request.uri().clone();
    let is_node = !target.kind.namespaced;
    let (prefix, path) = split_path(uri.path(), is_node).ok_or_else(StatusError::no_such_path)?;
    let path = &admit(call, &target, path).await?;
    let query = uri.query().map(|query| format!("?{query}"));
    let query = query.unwrap_or_default();
    let id = std::mem::take(&mut target.name);
    let (tls, name, port) = split_id(&id).ok_or_else(|| {
        StatusError::bad_request(format!(
            "invalid {} request {id:?}: expected [http|https:]name[:port]",
            target.kind.singular
        ))
    })?;
    target.name = name.to_owned();
    let object = read::find(call, &target, None).await?.to_value();
    let to_pod = |pod: &Value, port: u32| tunnel_request(pod, To::PodPort(PodPort { port, tls }));
    let to = match target.kind.plural.as_str() {
        "nodes" => node::tunnel_request(name, port, tls)?,
        "services" => {
            let (pod, port) = service_endpoint(call, &target, &id, service_port(&object, port)?)?;
            to_pod(&pod, port)?
        }
        _ => to_pod(&object, pod_port(&object, port)?)?,
    };

    let reads = matches!(*request.method(), Method::GET | Method::HEAD);
    if path.is_empty() && reads && !forward::is_upgrade(request.headers()) {
        // Relative links in the page need the slash.
        let mut response = Response::new(response::full(""));
        *response.status_mut() = StatusCode::MOVED_PERMANENTLY;
        let location = format!("{prefix}/{query}");
        forward::set(response.headers_mut(), header::LOCATION, location);
        return Ok(Reply::relayed(response));
    }
    let host = forward::host(&request).to_owned();
    for (name, value) in [
        ("x-forwarded-uri", uri.path()),
        ("x-forwarded-host", host.as_str()),
        ("x-forwarded-proto", "https"),
    ] {
        forward::set(request.headers_mut(), HeaderName::from_static(name), value);
    }
    let path = format!("{}{query}", if path.is_empty() { "/" } else { path });
    let (backend, tunnel) = if is_node {
        ("the node", node::open(call, to).await?)
    } else {
        ("the pod", open(call, to).await?)
    };
    let response = forward::send(backend, tunnel, request, &path).await?;
    let links = Links {
        host: &host,
        prefix,
    };
    Ok(Reply::relayed(links.rewrite(response).await?))
}

/// Admits the connection, and returns the path to ask the backend for.
async fn admit(call: &RequestContext, target: &Target, path: &str) -> Result<String, StatusError> {
    let (_, version, kind) =
        (Subresource::Proxy.other_kind(&target.kind.kind)).ok_or_else(StatusError::no_such_path)?;
    let (mut options, decoded) = (
        json!({"kind": kind, "apiVersion": version}),
        query::decode(path, false),
    );
    if !decoded.is_empty() {
        options["path"] = json!(decoded);
    }
    let warnings = review::unstored(call, target, Subresource::Proxy, &mut options, None).await?;
    call.requester.warn(warnings);
    Ok(match text(&options["path"]) {
        same if same == decoded => path.to_owned(),
        mutated => format!("/{}", mutated.trim_start_matches('/')),
    })
}

/// The path up to `proxy`, and the rest, both still percent-encoded.
fn split_path(path: &str, is_node: bool) -> Option<(&str, &str)> {
    let slashes = if is_node {
        NODE_PREFIX_SLASHES
    } else {
        NAMESPACED_PREFIX_SLASHES
    };
    let rest = path.match_indices('/').nth(slashes);
    let at = rest.map_or(path.len(), |(at, _)| at);
    path.starts_with("/api/").then(|| path.split_at(at))
}

/// Whether the scheme is https, the name, and the port (`""` for none).
fn split_id(id: &str) -> Option<(bool, &str, &str)> {
    let (tls, name, port) = match id.split(':').collect::<Vec<_>>()[..] {
        [name] => (false, name, ""),
        [name, port] | ["" | "http", name, port] => (false, name, port),
        ["https", name, port] => (true, name, port),
        _ => return None,
    };
    (!name.is_empty()).then_some((tls, name, port))
}

/// Without a port: the first that the pod declares, or 80.
fn pod_port(pod: &Value, port: &str) -> Result<u32, StatusError> {
    let spec = &pod["spec"];
    let containers = items(&spec["containers"])
        .iter()
        .chain(items(&spec["initContainers"]).iter());
    let declared = containers.flat_map(|container| items(&container["ports"]).iter());
    let mut declared = declared.filter(|one| is_tcp(one));
    let number = |one: &Value| number_of(&one["containerPort"]);
    if port.is_empty() {
        return Ok(declared.next().and_then(number).unwrap_or(80));
    }
    if port.bytes().all(|byte| byte.is_ascii_digit()) {
        return port_number(port).ok_or_else(|| invalid_port(port));
    }
    let named = declared.find(|one| name_of(one) == port).and_then(number);
    named.ok_or_else(|| StatusError::bad_request(format!("the pod has no TCP port named {port:?}")))
}

/// A random ready pod of the service, and its port.
fn service_endpoint(
    call: &RequestContext,
    service: &Target,
    id: &str,
    port_name: &str,
) -> Result<(Value, u32), StatusError> {
    let view = call.replica().view();
    let mut pods =
        ready_endpoints(call.replica(), &service.namespace, &service.name, port_name).into_iter();
    pods.find_map(|(endpoint, port)| Some((pod_of(&view, &service.namespace, &endpoint)?, port)))
        .ok_or_else(|| {
            StatusError::service_unavailable(format!("no endpoints available for service {id:?}"))
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn ids_have_a_scheme_a_name_and_a_port() {
        for (id, expected) in [
            ("web", Some((false, "web", ""))),
            ("web:80", Some((false, "web", "80"))),
            ("http:web:ui", Some((false, "web", "ui"))),
            ("https:web:", Some((true, "web", ""))),
            ("ftp:web:21", None),
            (":80", None),
            ("https:web:1:2", None),
        ] {
            assert_eq!(split_id(id), expected, "{id}");
        }
    }

    #[test]
    fn ports_are_found_by_name_number_or_default() {
        let pod = json!({"spec": {"containers": [{"ports": [
            {"name": "dns", "containerPort": 53, "protocol": "UDP"},
            {"containerPort": 8080},
            {"name": "admin", "containerPort": 9090},
        ]}]}});
        for (port, expected) in [
            ("", Ok(8080)),
            ("admin", Ok(9090)),
            ("1234", Ok(1234)),
            ("dns", Err(400)),
            ("0", Err(400)),
            ("65536", Err(400)),
        ] {
            let found = pod_port(&pod, port).map_err(|error| error.code);
            assert_eq!(found, expected, "{port}");
        }
        assert_eq!(pod_port(&json!({}), "").unwrap(), 80);

        let one = json!({"spec": {"ports": [{"name": "ui", "port": 80}]}});
        let two =
            json!({"spec": {"ports": [{"name": "ui", "port": 80}, {"name": "b", "port": 81}]}});
        for (service, port, expected) in [
            (&one, "", Ok("ui")),
            (&two, "81", Ok("b")),
            (&two, "ui", Ok("ui")),
            (&two, "", Err(400)),
            (&two, "82", Err(503)),
            (&two, "c", Err(503)),
        ] {
            let found = service_port(service, port).map_err(|error| error.code);
            assert_eq!(found, expected, "{port}");
        }
    }
}
