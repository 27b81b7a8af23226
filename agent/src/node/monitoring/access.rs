//! Asks a server whether a client of the kubelet's port may have a path, and remembers those who may.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::request::Parts;
use http::{StatusCode, header};
use prost::Message;
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use crate::instruments::Shared;
use crate::proto::AccessRequest;
use crate::session::dial::Dialer;

/// A client is reviewed again after this time.
const FRESH: Duration = Duration::from_secs(10);
/// While no server answers, its last review holds this long, so that a node can be monitored during a failover.
const STALE: Duration = Duration::from_secs(300);
const MAX_REMEMBERED: usize = 1_024;
const MAX_CALLS: usize = 4;
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Reviews {
    dialer: Arc<dyn Dialer>,
    calls: Semaphore,
    /// When each request was last allowed, by its digest.
    allowed: Shared<BTreeMap<[u8; 32], Instant>>,
}

impl Reviews {
    pub fn new(dialer: Arc<dyn Dialer>) -> Self {
        Self {
            dialer,
            calls: Semaphore::new(MAX_CALLS),
            allowed: Shared::default(),
        }
    }

    /// `certificate` is the one that TLS has verified, or empty.
    pub async fn check(
        &self,
        head: &Parts,
        certificate: Vec<u8>,
    ) -> Result<(), (StatusCode, String)> {
        let unauthorized = || Err((StatusCode::UNAUTHORIZED, "Unauthorized".to_owned()));
        let authorization = head
            .headers
            .get(header::AUTHORIZATION)
            .map_or_default(|it| it.as_bytes().to_vec());
        if authorization.is_empty() && certificate.is_empty() {
            return unauthorized();
        }
        let subresources = subresources(head.uri.path());
        let request = AccessRequest {
            authorization,
            certificate,
            subresources: subresources.iter().map(|it| (*it).to_owned()).collect(),
        };
        let key: [u8; 32] = Sha256::digest(request.encode_to_vec()).into();
        let was_allowed = |within| {
            self.allowed
                .lock()
                .get(&key)
                .is_some_and(|at| at.elapsed() < within)
        };
        if was_allowed(FRESH) {
            return Ok(());
        }
        let call = async {
            let _turn = self.calls.acquire().await;
            self.dialer.review_access(request).await
        };
        let review = match timeout(CALL_TIMEOUT, call).await {
            Ok(Ok(review)) => review,
            _ if was_allowed(STALE) => return Ok(()),
            _ => {
                return Err((
                    StatusCode::SERVICE_UNAVAILABLE,
                    "the node's server is unreachable, so this request cannot be authorized"
                        .to_owned(),
                ));
            }
        };
        let mut allowed = self.allowed.lock();
        allowed.retain(|other, at| *other != key && at.elapsed() < STALE);
        if review.user.is_empty() {
            return unauthorized();
        }
        if !review.is_allowed {
            return Err((
                StatusCode::FORBIDDEN,
                format!(
                    "Forbidden: user {:?} cannot get nodes/{}",
                    review.user, subresources[0]
                ),
            ));
        }
        if allowed.len() < MAX_REMEMBERED {
            allowed.insert(key, Instant::now());
        }
        Ok(())
    }
}

/// Those of which any one opens the path (KEP-2862).
fn subresources(path: &str) -> &'static [&'static str] {
    match path.split('/').nth(1) {
        Some("metrics") => &["metrics"],
        Some("stats") => &["stats"],
        Some("pods") => &["pods", "proxy"],
        Some("healthz") => &["healthz", "proxy"],
        Some("configz") => &["configz", "proxy"],
        _ => &["proxy"],
    }
}
