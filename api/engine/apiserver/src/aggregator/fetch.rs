//! The aggregator's own requests to an extension server, and the headers that name a user to it.

use super::{Aggregator, ApiService, Documents, lock};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use types::access::User;
use types::json::text;

/// As in Kubernetes.
const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_DOCUMENT_BYTES: usize = 16 << 20;

/// The `X-Remote-*` headers. Fails for a value that would not arrive unchanged.
pub fn identity_headers(user: &User) -> Result<HeaderMap, String> {
    let mut fields = vec![("x-remote-user".to_owned(), &user.name)];
    fields.extend((!user.uid.is_empty()).then(|| ("x-remote-uid".to_owned(), &user.uid)));
    for group in &user.groups {
        fields.push(("x-remote-group".to_owned(), group));
    }
    for (key, values) in &user.extra {
        let name = format!("x-remote-extra-{}", escape(key));
        fields.extend(values.iter().map(|value| (name.clone(), value)));
    }
    let mut headers = HeaderMap::new();
    for (name, value) in fields {
        let failed = || format!("the user's {value:?} cannot be sent in the header {name}");
        // The receiver would trim it, and so read another name.
        if value.trim_ascii() != value {
            return Err(failed());
        }
        let name = HeaderName::try_from(&name).map_err(|_| failed())?;
        let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| failed())?;
        headers.try_append(name, value).map_err(|_| failed())?;
    }
    Ok(headers)
}

/// Capital letters are encoded too, because a header's name loses its case.
fn escape(key: &str) -> String {
    const ESCAPED: &AsciiSet = &{
        let mut set = NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
        let mut capital = b'A';
        while capital <= b'Z' {
            set = set.add(capital);
            capital += 1;
        }
        set
    };
    utf8_percent_encode(key, ESCAPED).to_string()
}

impl Aggregator {
    /// Fetches the service's discovery document and OpenAPI index. After a failure the old ones stay, marked as stale.
    pub async fn refresh(&self, service: &ApiService) -> Result<(), String> {
        let name = service.document_name();
        let resources = match self.get(service, &format!("/{name}")).await {
            Ok(resources) => resources,
            Err(why) => {
                if let Some(known) = lock(&self.documents).get_mut(&service.name) {
                    Arc::make_mut(known).is_current = false;
                }
                return Err(why);
            }
        };
        // Serving OpenAPI is optional.
        let index = self.get(service, "/openapi/v3").await.unwrap_or_default();
        let url = text(&index["paths"][&name]["serverRelativeURL"]);
        let query = url.find('?').map_or("", |start| &url[start..]);
        let documents = Documents {
            is_current: resources["resources"].is_array() || resources["kind"] == "APIResourceList",
            resources: Arc::new(resources),
            openapi_query: (!url.is_empty()).then(|| query.to_owned()),
        };
        lock(&self.documents).insert(service.name.clone(), Arc::new(documents));
        Ok(())
    }

    /// A GET as the user `system:kube-aggregator`. An answer that is not JSON is null.
    async fn get(&self, service: &ApiService, path: &str) -> Result<Value, String> {
        let user = User {
            name: "system:kube-aggregator".to_owned(),
            groups: vec!["system:masters".to_owned()],
            ..User::default()
        };
        let url = format!("https://{}{path}", service.authority());
        let why = match self.get_as(service, &user, path).await {
            Ok((status, document)) if status.is_success() => return Ok(document),
            Ok((status, _)) => format!("bad status from {url}: {}", status.as_u16()),
            Err(why) => why,
        };
        Err(format!("failing or missing response from {url}: {why}"))
    }

    /// `path` includes the query. An answer that is not JSON is null.
    pub async fn get_as(
        &self,
        service: &ApiService,
        user: &User,
        path: &str,
    ) -> Result<(StatusCode, Value), String> {
        self.send_as(service, user, Method::GET, path, None).await
    }

    /// The same with any method. The body of a PATCH is a merge patch.
    pub async fn send_as(
        &self,
        service: &ApiService,
        user: &User,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(StatusCode, Value), String> {
        let exchange = async {
            let content_type = if method == Method::PATCH {
                "application/merge-patch+json"
            } else {
                "application/json"
            };
            let mut request = Request::builder()
                .method(method)
                .uri(path)
                .header(header::CONTENT_TYPE, content_type)
                .header(header::HOST, service.authority())
                .header(header::ACCEPT, "application/json")
                .header(header::CONNECTION, "close")
                .body(Full::<Bytes>::from(body.map_or_default(Value::to_string)))?;
            request.headers_mut().extend(identity_headers(user)?);
            let io = TokioIo::new(self.connect(service, "system:apiserver").await?);
            let (mut sender, connection) = hyper::client::conn::http1::handshake(io).await?;
            tokio::spawn(connection);
            let (head, body) = sender.send_request(request).await?.into_parts();
            let body = Limited::new(body, MAX_DOCUMENT_BYTES).collect().await?;
            let document = eventstore::json::parse(&body.to_bytes(), eventstore::json::MAX_DEPTH);
            let answer = (head.status, document.unwrap_or_default());
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>(answer)
        };
        match tokio::time::timeout(TIMEOUT, exchange).await {
            Ok(answer) => answer.map_err(|error| error.to_string()),
            Err(_) => Err(format!("no answer within {TIMEOUT:?}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_arrives_unchanged_or_not_at_all() {
        let mut user = User {
            name: "ann".to_owned(),
            extra: [("a.io/B%".to_owned(), vec!["é".to_owned()])].into(),
            ..User::default()
        };
        let headers = identity_headers(&user).unwrap();
        let extra = &headers["x-remote-extra-a.io%2f%42%25"];
        assert_eq!((extra.as_bytes(), headers.len()), ("é".as_bytes(), 2));
        for group in ["system:masters ", "a\nb"] {
            user.groups = vec![group.to_owned()];
            assert!(identity_headers(&user).is_err(), "{group:?}");
        }
    }
}
