//! The calls to a KMS plugin, and the checks of its answers. Calls are rare, so each has a connection of its own.

use super::proto::key_management_service_client::KeyManagementServiceClient;
use super::proto::{DecryptRequest, EncryptRequest, EncryptResponse, StatusRequest};
use apiserver::secrets::{KeyWrapper, WrappedKey};
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use std::time::Duration;
use tokio::net::UnixStream;
use tonic::transport::{Channel, Endpoint};

/// `v2beta1` has the same wire format.
const VERSIONS: [&str; 2] = ["v2", "v2beta1"];
/// Kubernetes' bounds.
const KEY_ID_BYTES_MAX: usize = 1 << 10;
const CIPHERTEXT_BYTES_MAX: usize = 1 << 10;
const ANNOTATIONS_BYTES_MAX: usize = 32 << 10;

#[derive(Clone, Debug)]
pub struct KmsClient {
    endpoint: String,
    /// Starts with a zero byte in the abstract namespace.
    socket: String,
    timeout: Duration,
}

impl KmsClient {
    /// Kubernetes' default.
    pub const TIMEOUT: Duration = Duration::from_secs(3);

    /// `endpoint` is `unix:///PATH`, or `unix:///@NAME` for an abstract socket. `timeout` bounds each call with its connection.
    pub fn new(endpoint: &str, timeout: Duration) -> Result<Self, String> {
        let path = endpoint.strip_prefix("unix://");
        let path = path.filter(|path| path.len() > 1 && path.starts_with('/'));
        let path = path.ok_or_else(|| {
            format!("invalid KMS endpoint {endpoint:?}: expected unix:///PATH or unix:///@NAME")
        })?;
        let socket = match path.strip_prefix("/@") {
            Some(name) => format!("\0{name}"),
            None => path.to_owned(),
        };
        Ok(Self {
            endpoint: endpoint.to_owned(),
            socket,
            timeout,
        })
    }

    async fn connect(&self) -> Result<KeyManagementServiceClient<Channel>, String> {
        let stream = UnixStream::connect(&self.socket).await;
        let mut stream = Some(stream.map_err(|error| error.to_string())?);
        let connector = tower::service_fn(move |_: http::Uri| {
            let stream = stream.take().map(TokioIo::new);
            std::future::ready(stream.ok_or(std::io::Error::other("the connection was closed")))
        });
        // The URL is only the `:authority` of the requests.
        let endpoint = Endpoint::from_static("http://localhost");
        let channel = endpoint.connect_with_connector(connector).await;
        let channel = channel.map_err(|error| error.to_string())?;
        Ok(KeyManagementServiceClient::new(channel))
    }

    async fn bounded<T>(
        &self,
        method: &str,
        call: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        let result = tokio::time::timeout(self.timeout, call).await;
        let result = result.unwrap_or_else(|_| Err(format!("no answer in {:?}", self.timeout)));
        let endpoint = &self.endpoint;
        result.map_err(|why| format!("{method} of the KMS plugin at {endpoint} failed: {why}"))
    }
}

impl KeyWrapper for KmsClient {
    fn key_id(&self) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(self.bounded("Status", async {
            let status = self.connect().await?.status(StatusRequest {}).await;
            let status = status.map_err(describe)?.into_inner();
            if !VERSIONS.contains(&status.version.as_str()) {
                return Err(format!("its version is {:?}, not v2", status.version));
            }
            if status.healthz != "ok" {
                return Err(format!("it is unhealthy: {}", status.healthz));
            }
            check_length("key id", status.key_id.len(), KEY_ID_BYTES_MAX)?;
            Ok(status.key_id)
        }))
    }

    fn wrap<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<WrappedKey, String>> {
        Box::pin(self.bounded("Encrypt", async move {
            let request = EncryptRequest {
                plaintext: key.to_vec(),
                uid: uid()?,
            };
            let answer = self.connect().await?.encrypt(request).await;
            wrapped(answer.map_err(describe)?.into_inner())
        }))
    }

    fn unwrap<'a>(&'a self, wrapped: &'a WrappedKey) -> BoxFuture<'a, Result<Vec<u8>, String>> {
        Box::pin(self.bounded("Decrypt", async move {
            let request = DecryptRequest {
                ciphertext: wrapped.ciphertext.clone(),
                uid: uid()?,
                key_id: wrapped.key_id.clone(),
                annotations: wrapped.annotations.clone(),
            };
            let answer = self.connect().await?.decrypt(request).await;
            Ok(answer.map_err(describe)?.into_inner().plaintext)
        }))
    }
}

fn wrapped(answer: EncryptResponse) -> Result<WrappedKey, String> {
    check_length("key id", answer.key_id.len(), KEY_ID_BYTES_MAX)?;
    check_length("ciphertext", answer.ciphertext.len(), CIPHERTEXT_BYTES_MAX)?;
    let mut bytes = 0;
    for (name, value) in &answer.annotations {
        let domain = name.trim_suffix('.');
        if !domain.contains('.') || !types::names::subdomain(domain).is_empty() {
            return Err(format!(
                "its annotation {name:?} is not a fully qualified domain name"
            ));
        }
        bytes += name.len() + value.len();
    }
    if bytes > ANNOTATIONS_BYTES_MAX {
        return Err(format!(
            "its annotations have {bytes} bytes, and at most {ANNOTATIONS_BYTES_MAX} are allowed"
        ));
    }
    Ok(WrappedKey {
        key_id: answer.key_id,
        ciphertext: answer.ciphertext,
        annotations: answer.annotations,
    })
}

fn check_length(what: &str, bytes: usize, max: usize) -> Result<(), String> {
    if (1..=max).contains(&bytes) {
        Ok(())
    } else {
        Err(format!("its {what} has {bytes} bytes, not 1 to {max}"))
    }
}

fn uid() -> Result<String, String> {
    let mut bytes = [0; 16];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| "failed to generate a request id")?;
    let uid = uuid::Builder::from_random_bytes(bytes).into_uuid();
    Ok(uid.to_string())
}

fn describe(status: tonic::Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}
