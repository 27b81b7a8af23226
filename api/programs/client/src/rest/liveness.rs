//! Tells a frozen server from a slow one. A silent server is probed, and counts as frozen only if it ignores the probe while another
//! server answers one. So a lone server is never left, and neither is any server while the client's own network is down.
//!
//! HTTP/2's keep-alive pings cannot do this: their time-out also ends a connection whose answer is queued behind a download, and one
//! whose client was suspended.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::select_all;
use http::Request;
use http_body_util::Full;
use hyper_util::client::legacy::connect::capture_connection;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::order;
use super::transport::Transport;

/// How long a server may send nothing before it is probed.
const SILENCE: Duration = Duration::from_secs(2);
/// How long it has for the probe before the other servers are probed too.
const PROBE_TIME: Duration = Duration::from_secs(1);
/// It then has 3 s from the first answer of another. They pass in steps, so that a suspension of this process counts as only one.
const GRACE_STEP: Duration = Duration::from_millis(500);
const GRACE_STEPS: usize = 6;
const PROBE_RETRY_DELAY: Duration = Duration::from_millis(500);

/// One server, and those that it is compared with.
#[derive(Clone)]
pub(super) struct Liveness {
    own: Arc<Endpoint>,
    others: Vec<Arc<Endpoint>>,
}

struct Endpoint {
    transport: Transport,
    /// Notified when any request receives something from the server.
    heard: Notify,
}

impl Liveness {
    /// Probes share the connections of `transport`, so that they reach the same server through a load balancer.
    pub fn new(transport: Transport) -> Self {
        let heard = Notify::new();
        Self {
            own: Arc::new(Endpoint { transport, heard }),
            others: Vec::new(),
        }
    }

    pub fn compare_with(&mut self, other: &Self) {
        if other.own.transport.url() != self.own.transport.url() {
            self.others.push(other.own.clone());
        }
    }

    pub fn note_heard(&self) {
        self.own.heard.notify_waiters();
    }

    /// Returns once the server is found to be frozen. The server that answered in its place is then tried first.
    pub async fn until_frozen(self) {
        loop {
            let replacement = tokio::select! {
                biased;
                () = self.own.heard.notified() => None,
                replacement = self.check() => replacement,
            };
            if let Some(replacement) = replacement {
                order::try_last(self.own.transport.url());
                order::try_first(replacement.transport.url());
                return;
            }
        }
    }

    /// The server to use instead, if this one is frozen.
    async fn check(&self) -> Option<&Endpoint> {
        sleep(SILENCE).await;

        let mut request = self.own.transport.probe();
        let connection = capture_connection(&mut request);
        let mut probe = pin!(self.own.answers(request));
        // A prompt refusal counts too, because a server that is shutting down still finishes its requests.
        if timeout(PROBE_TIME, &mut probe).await.is_ok() {
            return None;
        }

        let answered = async {
            if !probe.await {
                self.own.until_answer().await;
            }
        };
        let overtaken = async {
            let other = self.first_other_to_answer().await;
            for _ in 0..GRACE_STEPS {
                sleep(GRACE_STEP).await;
            }
            other
        };
        let replacement = tokio::select! {
            biased;
            () = answered => return None,
            other = overtaken => other,
        };

        // A lone address may be a load balancer's, where a new connection reaches another server. Requests in flight keep the old one.
        if replacement.is_none()
            && let Some(connected) = connection.connection_metadata().as_ref()
        {
            connected.poison();
        }
        replacement
    }

    /// None if there is no other server.
    async fn first_other_to_answer(&self) -> Option<&Endpoint> {
        if self.others.is_empty() {
            return None;
        }

        let mut probes = Vec::new();
        for other in &self.others {
            probes.push(Box::pin(other.until_answer()));
        }
        let ((), index, _) = select_all(probes).await;
        Some(self.others[index].as_ref())
    }
}

impl Endpoint {
    /// Any status is an answer.
    async fn answers(&self, probe: Request<Full<Bytes>>) -> bool {
        let has_answered = self.transport.dispatch(probe).await.is_ok();
        if has_answered {
            self.heard.notify_waiters();
        }
        has_answered
    }

    async fn until_answer(&self) {
        while !self.answers(self.transport.probe()).await {
            sleep(PROBE_RETRY_DELAY).await;
        }
    }
}
