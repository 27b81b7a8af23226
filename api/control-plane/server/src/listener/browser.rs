//! What only browsers need: the console's files, and protection against cross-site request forgery.
//!
//! The console sends its token in a header, which another site cannot do. But a browser adds a client certificate, or the cookie of a
//! proxy in front of the server, to any site's requests. Those requests are refused here.

use apiserver::console::Pages;
use apiserver::request::Caller;
use apiserver::response::Body;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use types::error::StatusError;

/// The bodies that a page may post to another origin without that origin's consent, apart from one without a type.
const FORM_TYPES: [&str; 3] = [
    "application/x-www-form-urlencoded",
    "multipart/form-data",
    "text/plain",
];

/// None if the request goes on to the API.
pub(super) fn respond<B>(
    console: Option<&dyn Pages>,
    caller: &Caller,
    request: &Request<B>,
) -> Option<Response<Body>> {
    let (method, uri, headers) = (request.method(), request.uri(), request.headers());
    let file = console.and_then(|console| console.respond(method, uri.path(), headers));
    let response = file.or_else(|| is_forged(caller, request).then(refusal))?;
    Some(response.map(|body| {
        Full::new(body)
            .map_err(|never| match never {})
            .boxed_unsync()
    }))
}

fn is_forged<B>(caller: &Caller, request: &Request<B>) -> bool {
    if !is_from_another_site(request) {
        return false;
    }
    let headers = request.headers();
    // A desktop client's local proxy shows its user's certificate, and passes on the headers of the client's own page.
    let is_browsers_certificate =
        caller.certificate.is_some() && !headers.contains_key("x-forwarded-for");
    // A proxy may also turn its cookie into a bearer token.
    let content_type = text(headers, "content-type").trim().to_ascii_lowercase();
    let is_form =
        content_type.is_empty() || FORM_TYPES.iter().any(|form| content_type.starts_with(form));
    is_browsers_certificate
        || caller.front_proxy.is_some()
        || (request.method() == Method::POST && is_form)
}

fn is_from_another_site<B>(request: &Request<B>) -> bool {
    let headers = request.headers();
    if let Some(site) = headers.get("sec-fetch-site") {
        return site != "same-origin" && site != "none";
    }
    // A browser's WebSocket has only an Origin. So have those of many programs, with an arbitrary value.
    if !headers.contains_key(header::ORIGIN) || !text(headers, "user-agent").starts_with("Mozilla/")
    {
        return false;
    }
    let authority = request.uri().authority().map(|it| it.as_str());
    let own = [
        authority.unwrap_or(text(headers, "host")),
        text(headers, "x-forwarded-host"),
    ];
    let origin = text(headers, "origin").split_once("://");
    origin.is_none_or(|(_, host)| host.is_empty() || !own.contains(&host))
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    let value = headers.get(name).map(HeaderValue::to_str);
    value.and_then(Result::ok).unwrap_or_default()
}

fn refusal() -> Response<Bytes> {
    let error = StatusError::forbidden("", "", "", "a browser sent this request for another site");
    let mut response = Response::new(Bytes::from(error.to_value().to_string()));
    *response.status_mut() = StatusCode::FORBIDDEN;
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, json);
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use apiserver::request::ClientCertificate;
    use std::sync::Arc;

    #[test]
    fn another_site_cannot_use_a_browsers_credentials() {
        let token = Caller::new(([127, 0, 0, 1], 1).into(), None);
        let (mut certificate, mut front_proxy) = (token.clone(), token.clone());
        certificate.certificate = Some(Arc::new(ClientCertificate {
            common_name: "ann".into(),
            organizations: Vec::new(),
        }));
        front_proxy.front_proxy = Some("proxy".into());
        // Whether it is refused with a token, with a certificate, and from a front proxy.
        #[rustfmt::skip]
        let rows = [
            ("POST", "", [false, false, false]),
            ("POST", "sec-fetch-site: same-origin", [false, false, false]),
            ("GET", "sec-fetch-site: none", [false, false, false]),
            ("GET", "sec-fetch-site: cross-site", [false, true, true]),
            ("GET", "sec-fetch-site: cross-site|x-forwarded-for: 127.0.0.1", [false, false, true]),
            ("POST", "sec-fetch-site: same-site", [true, true, true]),
            ("POST", "sec-fetch-site: cross-site|content-type: Text/Plain; a=b", [true, true, true]),
            ("POST", "sec-fetch-site: cross-site|content-type: application/json", [false, true, true]),
            ("GET", "origin: http://localhost|user-agent: Go-http-client/1.1", [false, false, false]),
            ("GET", "origin: https://server:6443|user-agent: Mozilla/5.0", [false, false, false]),
            ("GET", "origin: https://other.example|user-agent: Mozilla/5.0", [false, true, true]),
            ("GET", "origin: null|user-agent: Mozilla/5.0", [false, true, true]),
        ];
        for (method, headers, expected) in rows {
            let mut request = Request::builder()
                .method(method)
                .uri("/api")
                .header("host", "server:6443");
            for (name, value) in headers.split('|').filter_map(|line| line.split_once(": ")) {
                request = request.header(name, value);
            }
            let request = request.body(()).unwrap();
            let refused = [&token, &certificate, &front_proxy].map(|caller| {
                respond(None, caller, &request).is_some_and(|response| response.status() == 403)
            });
            assert_eq!(refused, expected, "{method} {headers}");
        }
    }
}
