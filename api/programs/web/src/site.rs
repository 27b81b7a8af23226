//! Serves the console's files below `/console/`. They hold nothing of the cluster, so no credentials are needed.

use crate::header_text;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use serde_json::{Value, json};
use url::Url;

pub(crate) const ROOT: &str = "/console/";
/// Only the bundle runs, and it cannot turn a string into markup or code.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; base-uri 'none'; form-action 'none'; \
frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'; connect-src 'self'";
const HEADERS: [(&str, &str); 5] = [
    ("cache-control", "no-cache"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
];

struct Asset {
    name: &'static str,
    content_type: &'static str,
    /// A hash of the content.
    version: &'static str,
    plain: &'static [u8],
    gzip: &'static [u8],
}

/// Empty in a build without the console.
static ASSETS: &[Asset] = include!(concat!(env!("OUT_DIR"), "/assets.rs"));

/// An OpenID Connect provider at which the console is registered.
pub struct Provider {
    pub issuer: Url,
    pub client_id: String,
    /// Separated by spaces. None leaves them to the page.
    pub scopes: Option<String>,
}

#[derive(Debug)]
pub struct Site {
    /// `settings.json`, which tells the page how to sign in.
    settings: Bytes,
}

impl Site {
    /// For a server, where users sign in with a token or at `provider`.
    pub fn of_server(provider: Option<&Provider>) -> Self {
        let oidc = provider.map(|provider| {
            json!({"issuer": provider.issuer.as_str(), "clientId": provider.client_id, "scopes": provider.scopes})
        });
        Self::new(&json!({"proxy": false, "oidc": oidc}))
    }

    /// For `reckon console`. The page begins in `namespace`.
    pub fn of_proxy(namespace: Option<&str>) -> Self {
        Self::new(&json!({"proxy": true, "namespace": namespace}))
    }

    fn new(settings: &Value) -> Self {
        Self {
            settings: settings.to_string().into(),
        }
    }

    /// None if the path is not the console's.
    pub fn respond(
        &self,
        method: &Method,
        path: &str,
        headers: &HeaderMap,
    ) -> Option<Response<Bytes>> {
        let name = path
            .strip_prefix(ROOT)
            .or((path == "/console").then_some(""))?;
        // A name without a dot is one of the page's views.
        let file = if name.contains('.') {
            name
        } else {
            "index.html"
        };
        let mut response = match ASSETS.iter().find(|asset| asset.name == file) {
            _ if method != Method::GET && method != Method::HEAD => text(
                StatusCode::METHOD_NOT_ALLOWED,
                "only GET and HEAD are allowed",
            ),
            _ if name == "settings.json" => typed("application/json", self.settings.clone()),
            Some(asset) => asset.response(headers),
            None if ASSETS.is_empty() => text(
                StatusCode::NOT_FOUND,
                "this program was built without the console (npm was missing, or RECKON_CONSOLE=off was set)",
            ),
            None => text(StatusCode::NOT_FOUND, "the console has no such file"),
        };
        let own = response.headers_mut();
        own.insert(
            header::CONTENT_SECURITY_POLICY,
            HeaderValue::from_static(POLICY),
        );
        for (name, value) in HEADERS {
            own.insert(name, HeaderValue::from_static(value));
        }
        if method == Method::HEAD {
            response.body_mut().clear();
        }
        Some(response)
    }
}

impl Asset {
    fn response(&self, asked: &HeaderMap) -> Response<Bytes> {
        let mut encodings = header_text(asked, header::ACCEPT_ENCODING).split(',');
        let is_gzip = encodings.any(|encoding| encoding.trim() == "gzip");
        let tag = format!("W/\"{}\"", self.version);
        let body = if is_gzip { self.gzip } else { self.plain };
        let mut response = typed(self.content_type, Bytes::from_static(body));
        if header_text(asked, header::IF_NONE_MATCH) == tag {
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            response.body_mut().clear();
        }
        let headers = response.headers_mut();
        headers.insert(header::VARY, HeaderValue::from_static("Accept-Encoding"));
        if let Ok(tag) = HeaderValue::try_from(tag) {
            headers.insert(header::ETAG, tag);
        }
        if is_gzip {
            headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        response
    }
}

pub(crate) fn typed(content_type: &'static str, body: Bytes) -> Response<Bytes> {
    let mut response = Response::new(body);
    let content_type = HeaderValue::from_static(content_type);
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, content_type);
    response
}

fn text(code: StatusCode, message: &str) -> Response<Bytes> {
    let mut response = typed("text/plain; charset=utf-8", format!("{message}\n").into());
    *response.status_mut() = code;
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    fn get(site: &Site, path: &str, headers: &HeaderMap) -> Response<Bytes> {
        site.respond(&Method::GET, path, headers).unwrap()
    }

    #[test]
    #[cfg_attr(without_console, ignore = "the console is left out")]
    fn paths_below_console_get_a_file_and_the_policy() {
        let site = Site::of_server(None);
        for (method, path, expected) in [
            ("GET", "/console", Some((200, "text/html"))),
            ("GET", "/console/timeline", Some((200, "text/html"))),
            ("HEAD", "/console/", Some((200, "text/html"))),
            ("GET", "/console/console.js", Some((200, "text/javascript"))),
            ("GET", "/console/console.css", Some((200, "text/css"))),
            (
                "GET",
                "/console/settings.json",
                Some((200, "application/json")),
            ),
            (
                "GET",
                "/console/../api/v1/secrets",
                Some((404, "text/plain")),
            ),
            ("POST", "/console/", Some((405, "text/plain"))),
            ("GET", "/consoles", None),
            ("GET", "/api", None),
        ] {
            let response = site.respond(&method.parse().unwrap(), path, &HeaderMap::new());
            let found = response.as_ref().map(|response| {
                let headers = response.headers();
                assert_eq!(headers[header::CONTENT_SECURITY_POLICY], POLICY);
                assert_eq!(response.body().is_empty(), method == "HEAD", "{path}");
                let mut content_type = header_text(headers, header::CONTENT_TYPE).split(';');
                (response.status().as_u16(), content_type.next().unwrap())
            });
            assert_eq!(found, expected, "{method} {path}");
        }
    }

    #[test]
    #[cfg_attr(without_console, ignore = "the console is left out")]
    fn a_file_is_compressed_and_revalidated() {
        let (site, path) = (Site::of_proxy(None), "/console/console.js");
        let mut headers = HeaderMap::new();
        let plain = get(&site, path, &headers);
        headers.insert(header::ACCEPT_ENCODING, "br, gzip".parse().unwrap());
        let gzip = get(&site, path, &headers);
        assert_eq!(gzip.headers()[header::CONTENT_ENCODING], "gzip");
        assert!(gzip.body().len() * 2 < plain.body().len());
        // A server asks an anonymous client to reconnect after 512 KiB.
        assert!(gzip.body().len() < 300 << 10);
        headers.insert(header::IF_NONE_MATCH, gzip.headers()[header::ETAG].clone());
        let again = get(&site, path, &headers);
        assert_eq!((again.status().as_u16(), again.body().len()), (304, 0));
    }

    #[test]
    fn the_page_learns_of_its_identity_provider_and_cannot_call_it() {
        let provider = Provider {
            issuer: "https://id.example.com/realms/a".parse().unwrap(),
            client_id: "reckon".into(),
            scopes: Some("openid".into()),
        };
        let site = Site::of_server(Some(&provider));
        let response = get(&site, "/console/settings.json", &HeaderMap::new());
        let policy = header_text(response.headers(), header::CONTENT_SECURITY_POLICY);
        assert!(policy.ends_with("; connect-src 'self'"));
        let settings: Value = serde_json::from_slice(response.body()).unwrap();
        let oidc = json!({"issuer": "https://id.example.com/realms/a", "clientId": "reckon", "scopes": "openid"});
        assert_eq!(settings, json!({"proxy": false, "oidc": oidc}));
    }
}
