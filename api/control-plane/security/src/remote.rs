//! The HTTP client for a service that the server's configuration names, by a kubeconfig file or by a URL and a CA.
//!
//! Connections are reused. Certificate and key files are read for each new connection, and a token file for each call, so all of them
//! rotate without a restart.

mod kubeconfig;
mod webhook_users;

pub use webhook_users::WebhookUsers;

use crate::https::{self, ClientIdentity};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, Uri, header};
use outbound::{Client, proxy};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

/// Calls in flight, and so also idle connections. Further calls wait, within their time limit.
const MAX_CALLS: usize = 64;
/// An older connection is not reused, so that new credentials and DNS records take effect.
const MAX_CONNECTION_AGE: Duration = Duration::from_secs(90);
/// The pauses between the five tries of a review, as in Kubernetes.
const RETRY_PAUSES_MS: [u64; 4] = [500, 750, 1_125, 1_688];

#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct RemoteError {
    /// The HTTP status, if the service answered.
    pub status: Option<u16>,
    /// Where a redirect leads, as an absolute URL.
    pub location: Option<String>,
    pub message: String,
    /// Empty unless the service answered.
    pub body: Bytes,
}

impl RemoteError {
    /// Whether the same call may succeed later.
    pub fn is_transient(&self) -> bool {
        self.status.is_none_or(|code| code == 429 || code >= 500)
    }
}

/// A PEM text or a token, given in place or as a file.
enum Source {
    Data(Vec<u8>),
    File(PathBuf),
}

impl Source {
    fn read(&self) -> Result<Vec<u8>, String> {
        match self {
            Self::Data(data) => Ok(data.clone()),
            Self::File(path) => text_file::read(path)
                .map_err(|error| format!("failed to read {}: {error}", path.display())),
        }
    }
}

#[derive(Default)]
pub struct Credentials {
    /// None for the system's trust roots.
    ca: Option<Source>,
    /// The name in the service's certificate, if it is not the URL's host.
    server_name: Option<String>,
    certificate_and_key: Option<(Source, Source)>,
    /// The scheme of the `Authorization` header, and its value.
    authorization: Option<(&'static str, Source)>,
}

impl Credentials {
    pub fn identity(&self) -> Result<Option<ClientIdentity>, String> {
        let Some((certificate, key)) = &self.certificate_and_key else {
            return Ok(None);
        };
        Ok(Some(ClientIdentity {
            cert_pem: certificate.read()?,
            key_pem: key.read()?,
        }))
    }

    pub fn authorization(&self) -> Result<Option<HeaderValue>, String> {
        let Some((scheme, source)) = &self.authorization else {
            return Ok(None);
        };
        let text = [scheme.as_bytes(), b" ", source.read()?.trim_ascii()].concat();
        let value = HeaderValue::from_bytes(&text);
        let mut value = value.map_err(|_| "the token has characters that a header cannot hold")?;
        value.set_sensitive(true);
        Ok(Some(value))
    }

    /// None for plain HTTP.
    fn connector(&self, url: &Uri) -> Result<Option<TlsConnector>, String> {
        if url.scheme_str() != Some("https") {
            return Ok(None);
        }
        let ca = self.ca.as_ref().map(Source::read).transpose()?;
        if ca.as_ref().is_some_and(Vec::is_empty) {
            return Err("the certificate authority is empty".into());
        }
        https::connector(&ca.unwrap_or_default(), self.identity()?.as_ref()).map(Some)
    }

    fn client(self: &Arc<Self>, url: &Uri) -> Client {
        let (credentials, url) = (self.clone(), url.clone());
        Client::new(move || credentials.clone().connect(url.clone()))
    }

    async fn connect(self: Arc<Self>, url: Uri) -> Result<Box<dyn https::Connection>, String> {
        let connector = self.connector(&url)?;
        let stream = proxy::dial(&url).await?;
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        match connector {
            Some(tls) => {
                https::secure(&tls, self.server_name.as_deref().unwrap_or(host), stream).await
            }
            None => Ok(stream),
        }
    }
}

pub(crate) struct Remote {
    url: Uri,
    credentials: Arc<Credentials>,
    slots: Semaphore,
    /// With the time when it was created.
    client: Mutex<Option<(Client, Instant)>>,
}

impl Remote {
    /// The cluster and user of the file's current context. An error names the file and the field.
    pub fn from_kubeconfig(path: &Path) -> Result<Self, String> {
        kubeconfig::read(path)
            .and_then(|(url, credentials)| Self::new(&url, credentials))
            .map_err(|why| format!("{}: {why}", path.display()))
    }

    /// An `https` URL. An empty `ca_pem` stands for the system's trust roots.
    pub fn from_url(url: &str, ca_pem: &[u8]) -> Result<Self, String> {
        if !url.starts_with("https://") {
            return Err(format!("{url:?} is not an https URL"));
        }
        let credentials = Credentials {
            ca: (!ca_pem.is_empty()).then(|| Source::Data(ca_pem.to_vec())),
            ..Credentials::default()
        };
        Self::new(url, credentials)
    }

    fn new(url: &str, credentials: Credentials) -> Result<Self, String> {
        let parsed = url.parse::<Uri>().ok().filter(|parsed| {
            parsed.host().is_some() && matches!(parsed.scheme_str(), Some("http" | "https"))
        });
        let remote = Self {
            url: parsed.ok_or_else(|| format!("{url:?} is not an http or https URL"))?,
            credentials: Arc::new(credentials),
            slots: Semaphore::new(MAX_CALLS),
            client: Mutex::default(),
        };
        if remote.credentials.authorization()?.is_some() && !remote.is_https() {
            return Err(format!("{url:?} must be an https URL to take credentials"));
        }
        remote.credentials.connector(&remote.url)?;
        Ok(remote)
    }

    /// The body of a 2xx answer.
    pub async fn get(&self, timeout: Duration, max_bytes: usize) -> Result<Bytes, RemoteError> {
        self.call(
            Method::GET,
            HeaderMap::new(),
            Bytes::new(),
            timeout,
            max_bytes,
        )
        .await
    }

    /// Posts JSON, and returns the body of a 2xx answer. The service may get the request twice, if a reused connection breaks.
    pub async fn post(
        &self,
        body: Bytes,
        timeout: Duration,
        max_bytes: usize,
    ) -> Result<Bytes, RemoteError> {
        self.post_with_headers(HeaderMap::new(), body, timeout, max_bytes)
            .await
    }

    /// Like `post`. `headers` replace the default ones.
    pub async fn post_with_headers(
        &self,
        headers: HeaderMap,
        body: Bytes,
        timeout: Duration,
        max_bytes: usize,
    ) -> Result<Bytes, RemoteError> {
        self.call(Method::POST, headers, body, timeout, max_bytes)
            .await
    }

    /// Like `post`, and repeats the call after a transient failure. `timeout` is for all tries together.
    pub async fn post_with_retries(
        &self,
        body: Bytes,
        timeout: Duration,
        max_bytes: usize,
    ) -> Result<Bytes, RemoteError> {
        let deadline = Instant::now() + timeout;
        let mut answer = self.post(body.clone(), timeout, max_bytes).await;
        for pause in RETRY_PAUSES_MS.map(Duration::from_millis) {
            let left = deadline.saturating_duration_since(Instant::now() + pause);
            if left.is_zero() || !answer.as_ref().is_err_and(RemoteError::is_transient) {
                break;
            }
            tokio::time::sleep(pause).await;
            answer = self.post(body.clone(), left, max_bytes).await;
        }
        answer
    }

    async fn call(
        &self,
        method: Method,
        headers: HeaderMap,
        body: Bytes,
        timeout: Duration,
        max_bytes: usize,
    ) -> Result<Bytes, RemoteError> {
        let exchange = async {
            let _slot = self.slots.acquire().await;
            let mut request = self.request(&method, body)?;
            request.headers_mut().extend(headers);
            self.client().send(request, max_bytes).await
        };
        let answer = tokio::time::timeout(timeout, exchange).await;
        let (mut location, mut body) = (None, Bytes::new());
        let (status, why) = match answer {
            Ok(Ok(response)) if response.status().is_success() => return Ok(response.into_body()),
            Ok(Ok(response)) => {
                location = self.redirect(&response);
                let status = response.status();
                body = response.into_body();
                (
                    Some(status.as_u16()),
                    format!("the service answered {status}: {}", https::quote(&body)),
                )
            }
            Ok(Err(why)) => (None, why),
            Err(_) => (None, format!("no answer within {timeout:?}")),
        };
        // Without the query, which may hold a credential.
        let (host, port) = self.address();
        let message = format!("{method} {host}:{port}{}: {why}", self.url.path());
        Err(RemoteError {
            status,
            location,
            message,
            body,
        })
    }

    fn redirect(&self, response: &Response<Bytes>) -> Option<String> {
        let location = response
            .headers()
            .get(header::LOCATION)
            .filter(|_| response.status().is_redirection())?;
        let base = url::Url::parse(&self.url.to_string()).ok()?;
        Some(base.join(location.to_str().ok()?).ok()?.into())
    }

    fn client(&self) -> Client {
        let mut current = self.client.lock().unwrap_or_else(PoisonError::into_inner);
        current.take_if(|(_, created)| created.elapsed() >= MAX_CONNECTION_AGE);
        let create = || (self.credentials.client(&self.url), Instant::now());
        current.get_or_insert_with(create).0.clone()
    }

    fn request(&self, method: &Method, body: Bytes) -> Result<Request<Bytes>, String> {
        let mut request = Request::builder()
            .method(method)
            .uri(&self.url)
            .header(header::USER_AGENT, "reckon")
            .header(header::ACCEPT, "application/json, */*");
        if method == Method::POST {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        if let Some(value) = self.credentials.authorization()? {
            request = request.header(header::AUTHORIZATION, value);
        }
        let request = request.body(body);
        request.map_err(|error| error.to_string())
    }

    fn is_https(&self) -> bool {
        self.url.scheme_str() == Some("https")
    }

    fn address(&self) -> (&str, u16) {
        let host = self.url.host().unwrap_or_default().trim_matches(['[', ']']);
        let default_port = if self.is_https() { 443 } else { 80 };
        (host, self.url.port_u16().unwrap_or(default_port))
    }
}
