//! Gives each request to an object store, and each response, a time limit that grows with its body, so that a large file gets through a slow link.
//!
//! A multipart upload would not do that: its parts have at least 5 MiB, and object_store cannot complete one conditionally.

use async_trait::async_trait;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};
use std::time::Duration;
use tokio::time::timeout;

/// object_store's limit for every request.
const BASE_S: usize = 30;
const MIN_BYTES_PER_S: usize = 16 << 10;
/// A listing has no declared length.
const UNKNOWN_LENGTH: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let inner =
            ReqwestConnector::default().connect(&options.clone().with_timeout_disabled())?;
        Ok(HttpClient::new(Service(inner)))
    }
}

#[derive(Debug)]
struct Service(HttpClient);

fn limit(bytes: usize) -> Duration {
    Duration::from_secs((BASE_S + bytes / MIN_BYTES_PER_S) as u64)
}

#[async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let bytes = request.body().content_length();
        let late = |elapsed| HttpError::new(HttpErrorKind::Timeout, elapsed);
        let (head, body) = timeout(limit(bytes), self.0.execute(request))
            .await
            .map_err(late)??
            .into_parts();
        let length = head
            .headers
            .get("content-length")
            .and_then(|it| it.to_str().ok()?.parse().ok());
        let body = timeout(limit(length.unwrap_or(UNKNOWN_LENGTH)), body.bytes())
            .await
            .map_err(late)??;
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_silent_store_is_given_time_by_the_size_of_the_upload() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let options = ClientOptions::new()
            .with_allow_http(true)
            .with_connect_timeout_disabled();
        let client = Connector.connect(&options).unwrap();
        for (bytes, seconds) in [(100, 30), (8 << 20, 542)] {
            let mut request = HttpRequest::new(vec![0_u8; bytes].into());
            *request.uri_mut() = format!("http://{}/", silent.local_addr().unwrap())
                .parse()
                .unwrap();
            let started = tokio::time::Instant::now();
            assert_eq!(
                client.execute(request).await.unwrap_err().kind(),
                HttpErrorKind::Timeout
            );
            assert_eq!(started.elapsed().as_secs(), seconds);
        }
    }
}
