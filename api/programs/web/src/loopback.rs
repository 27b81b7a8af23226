//! Decides which requests `reckon console` relays with the kubeconfig's identity.
//!
//! Any web page and any local user can reach a loopback port. So a request must name a loopback host, which defeats DNS rebinding,
//! come from the console's own origin, and carry this process's random key in a header. Even then, only the console's routes are relayed.

use crate::header_text;
use crate::site::{ROOT, Site, typed};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::error::Unspecified;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use serde_json::json;
use std::sync::atomic::{AtomicBool, Ordering};

/// Exchanges either key for the lasting one.
const SESSION: &str = "/console/session";
const POSTS: [&str; 2] = [
    "/reckon/v1/restore",
    "/apis/authentication.k8s.io/v1/selfsubjectreviews",
];
const OWN_READS: &[&str] = &[
    "blame",
    "changes",
    "diff",
    "effects",
    "faults",
    "health",
    "history",
    "members",
    "node-requests",
    "objects",
    "resource",
    "revision",
    "status",
    "why",
    "yaml",
];

pub struct Guard {
    site: Site,
    key: String,
    /// Works once. It is for the browser's command line, which other users of the machine can read.
    launch_key: String,
    is_launched: AtomicBool,
}

impl Guard {
    pub fn new(site: Site) -> Result<Self, Unspecified> {
        Ok(Self {
            site,
            key: random_key()?,
            launch_key: random_key()?,
            is_launched: AtomicBool::new(false),
        })
    }

    /// The link to print. Browsers do not send its fragment.
    pub fn link(&self, port: u16) -> String {
        link(port, &self.key)
    }

    /// A link that works once.
    pub fn launch_link(&self, port: u16) -> String {
        link(port, &self.launch_key)
    }

    /// The response to a request, or None if it is to be relayed.
    pub fn respond(
        &self,
        method: &Method,
        path: &str,
        headers: &HeaderMap,
    ) -> Option<Response<Bytes>> {
        let host = header_text(headers, header::HOST);
        if !is_loopback(host) {
            let message = "the console answers only at 127.0.0.1 and localhost";
            return Some(status(StatusCode::FORBIDDEN, message));
        }
        if path == "/" {
            let mut response = Response::new(Bytes::new());
            *response.status_mut() = StatusCode::FOUND;
            let location = HeaderValue::from_static(ROOT);
            response.headers_mut().insert(header::LOCATION, location);
            return Some(response);
        }
        // A link on another site may open the page.
        if path != SESSION
            && let Some(file) = self.site.respond(method, path, headers)
        {
            return Some(file);
        }
        if !is_same_origin(host, headers) {
            let message = "requests from other sites are refused";
            return Some(status(StatusCode::FORBIDDEN, message));
        }
        let given = header_text(headers, header::AUTHORIZATION).strip_prefix("Bearer ");
        let given = given.unwrap_or_default().as_bytes();
        let is = |key: &str| verify_slices_are_equal(given, key.as_bytes()).is_ok();
        let is_exchange = path == SESSION && method == Method::POST;
        let is_launch =
            is_exchange && is(&self.launch_key) && !self.is_launched.swap(true, Ordering::Relaxed);
        if !is_launch && !is(&self.key) {
            let message = "this page's key is not that of the running 'reckon console'";
            return Some(status(StatusCode::UNAUTHORIZED, message));
        }
        if is_exchange {
            return Some(typed("text/plain", self.key.clone().into()));
        }
        let message = "'reckon console' relays only the console's own requests; use kubectl";
        (!is_relayed(method, path)).then(|| status(StatusCode::FORBIDDEN, message))
    }
}

/// A Kubernetes `Status`, as the page expects of every error.
pub fn status(code: StatusCode, message: &str) -> Response<Bytes> {
    let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code.as_u16(), "message": message});
    let mut response = typed("application/json", status.to_string().into());
    *response.status_mut() = code;
    response
}

fn link(port: u16, key: &str) -> String {
    format!("http://127.0.0.1:{port}{ROOT}#key={key}")
}

fn random_key() -> Result<String, Unspecified> {
    let mut bytes = [0; 16];
    aws_lc_rs::rand::fill(&mut bytes)?;
    Ok(format!("{:032x}", u128::from_be_bytes(bytes)))
}

/// Any port, because an SSH tunnel may have another.
fn is_loopback(host: &str) -> bool {
    let (name, port) = host.split_once(':').unwrap_or((host, "80"));
    matches!(name, "127.0.0.1" | "localhost") && port.parse::<u16>().is_ok()
}

fn is_same_origin(host: &str, headers: &HeaderMap) -> bool {
    let origin = headers.get(header::ORIGIN);
    origin.is_none_or(|origin| origin.as_bytes() == format!("http://{host}").as_bytes())
        && matches!(header_text(headers, "sec-fetch-site"), "" | "same-origin")
}

/// Reads of objects and logs, and the routes above. Other subresources, such as `exec` and `proxy`, act on a GET.
fn is_relayed(method: &Method, path: &str) -> bool {
    // The server decodes a path before it splits it.
    if method != Method::GET || path.to_ascii_lowercase().contains("%2f") {
        return method == Method::POST && POSTS.contains(&path);
    }
    let segments: Vec<&str> = path.split('/').skip(1).collect();
    let present = match &segments[..] {
        ["reckon", "v1", route] => return OWN_READS.contains(route),
        ["at", _, rest @ ..] | rest => rest,
    };
    let resource = match present {
        ["api" | "apis"] => return true,
        ["api", _, rest @ ..] | ["apis", _, _, rest @ ..] => rest,
        _ => return false,
    };
    matches!(
        resource,
        [_] | [_, _]
            | ["namespaces", _, _]
            | ["namespaces", _, _, _]
            | ["namespaces", _, "pods", _, "log"]
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderName;

    const RELAYED: u16 = 0;

    fn guard() -> Guard {
        Guard::new(Site::of_proxy(None)).unwrap()
    }

    fn ask(
        guard: &Guard,
        request: &str,
        key: &str,
        more: &[(&'static str, &str)],
    ) -> Option<Response<Bytes>> {
        let bearer = format!("Bearer {key}");
        let usual = [
            ("host", "127.0.0.1:6480"),
            ("authorization", bearer.as_str()),
        ];
        let mut headers = HeaderMap::new();
        for (name, value) in usual.iter().chain(more) {
            headers.insert(HeaderName::from_static(name), value.parse().unwrap());
        }
        let (method, path) = request.split_once(' ').unwrap();
        guard.respond(&method.parse().unwrap(), path, &headers)
    }

    fn code(response: Option<Response<Bytes>>) -> u16 {
        response.map_or(RELAYED, |response| response.status().as_u16())
    }

    #[test]
    fn other_hosts_sites_and_keys_are_refused() {
        let guard = guard();
        // A header, and the codes for the page and for a read.
        for (header, expected) in [
            (("origin", "http://127.0.0.1:6480"), [200, RELAYED]),
            (("host", "localhost:7000"), [200, RELAYED]),
            (("sec-fetch-site", "same-origin"), [200, RELAYED]),
            (("host", "rebound.example:6480"), [403, 403]),
            (("host", "127.0.0.1.example"), [403, 403]),
            (("host", "localhost:80@example"), [403, 403]),
            (("origin", "http://127.0.0.1:8080"), [200, 403]),
            (("origin", "null"), [200, 403]),
            (("sec-fetch-site", "cross-site"), [200, 403]),
            (("sec-fetch-site", "same-site"), [200, 403]),
            (("authorization", "Bearer wrong"), [200, 401]),
            (("authorization", ""), [200, 401]),
        ] {
            let requests = ["GET /console/", "GET /api/v1/pods"];
            let found = requests.map(|request| code(ask(&guard, request, &guard.key, &[header])));
            assert_eq!(found, expected, "{header:?}");
        }
    }

    #[test]
    fn only_the_consoles_routes_are_relayed() {
        let guard = guard();
        for (request, expected) in [
            ("GET /apis", RELAYED),
            ("GET /at/12/api", RELAYED),
            (
                "GET /at/2026-11-21T08:00:00Z/apis/apps/v1/deployments",
                RELAYED,
            ),
            ("GET /api/v1/nodes/proxy", RELAYED),
            ("GET /api/v1/namespaces/a/pods/b", RELAYED),
            ("GET /api/v1/namespaces/a/pods/b/log", RELAYED),
            ("GET /reckon/v1/changes", RELAYED),
            ("POST /reckon/v1/restore", RELAYED),
            ("GET /", 302),
            ("GET /api/v1/namespaces/a/pods/b/exec", 403),
            ("GET /api/v1/namespaces/a/pods/b%2Fexec", 403),
            ("GET /api/v1/namespaces/a/services/b/proxy/log", 403),
            ("GET /api/v1/nodes/a/proxy", 403),
            ("GET /reckon/v1/backup/keys", 403),
            ("POST /reckon/v1/certificates", 403),
            ("POST /api/v1/namespaces/a/pods", 403),
            ("DELETE /api/v1/namespaces/a", 403),
        ] {
            assert_eq!(
                code(ask(&guard, request, &guard.key, &[])),
                expected,
                "{request}"
            );
        }
    }

    #[test]
    fn the_launch_key_is_exchanged_once() {
        let guard = guard();
        assert!(guard.launch_link(1).ends_with(&guard.launch_key));
        let exchange = |key: &str| ask(&guard, "POST /console/session", key, &[]);
        assert_eq!(code(ask(&guard, "GET /api", &guard.launch_key, &[])), 401);
        assert_eq!(
            exchange(&guard.launch_key).unwrap().body(),
            guard.key.as_bytes()
        );
        assert_eq!(code(exchange(&guard.launch_key)), 401);
        assert_eq!(code(exchange(&guard.key)), 200);
    }
}
