//! Calls webhooks over HTTPS, and keeps the connections for the next calls.

mod pool;

use apiserver::node_streams::NodeStreams;
use apiserver::registry::WebhookClient;
use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response, header};
use http_body_util::Full;
use hyper::body::Incoming;
use kinds::kind::{ClientConfig, WebhookAddress};
use pool::{Peer, Pool};
use replica::Replica;
use security::https::{self, Route, Sender, Via};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::Semaphore;

/// Calls in flight to one webhook. Further ones wait, so that a slow webhook cannot take all of a node's tunnels.
const MAX_CALLS: usize = 32;

pub(crate) struct HttpsWebhookClient {
    replica: Replica,
    nodes: Arc<dyn NodeStreams>,
    /// For each webhook that has calls in flight.
    slots: Mutex<BTreeMap<WebhookAddress, Weak<Semaphore>>>,
    pool: Arc<Pool>,
}

impl HttpsWebhookClient {
    pub fn new(replica: Replica, nodes: Arc<dyn NodeStreams>) -> Self {
        Self {
            replica,
            nodes,
            slots: Mutex::default(),
            pool: Pool::start(),
        }
    }

    fn slots_of(&self, address: &WebhookAddress) -> Arc<Semaphore> {
        let mut all = self.slots.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, slots| slots.strong_count() > 0);
        all.get(address).and_then(Weak::upgrade).unwrap_or_else(|| {
            let slots = Arc::new(Semaphore::new(MAX_CALLS));
            all.insert(address.clone(), Arc::downgrade(&slots));
            slots
        })
    }

    /// `query` is empty or starts with `?`.
    async fn call(
        &self,
        config: &ClientConfig,
        query: &str,
        body: Bytes,
        max_answer_bytes: usize,
    ) -> Result<Bytes, String> {
        let _slot = self.slots_of(&config.address).acquire_owned().await;
        let Route {
            host,
            authority,
            path,
            via,
        } = Route::find(&self.replica, &config.address)?;
        let path = path + query;
        let peer = Peer {
            endpoint: endpoint(&via),
            host,
            ca_bundle: config.ca_bundle.clone(),
        };
        let posting = async {
            let request = Request::post(&path)
                .header(header::HOST, &authority)
                .header(header::CONTENT_TYPE, "application/json")
                .header(header::ACCEPT, "application/json")
                .body(Full::new(body));
            let request = request.map_err(|error| error.to_string())?;
            let (sender, response) = self.send(&peer, via, request).await?;
            let (status, body) = https::read_answer(response, max_answer_bytes).await?;
            self.pool.put(peer, sender);
            match status.is_success() {
                true => Ok(body),
                false => Err(format!(
                    "the webhook answered {status}: {}",
                    https::quote(&body)
                )),
            }
        };
        let answer = posting.await;
        answer.map_err(|why| format!("Post \"https://{authority}{path}\": {why}"))
    }

    async fn send(
        &self,
        peer: &Peer,
        via: Via,
        request: Request<Full<Bytes>>,
    ) -> Result<(Sender, Response<Incoming>), String> {
        // The webhook may have closed an idle connection just now, so a failure there is followed by one try on a new one.
        if let Some(mut sender) = self.pool.take(peer)
            && sender.ready().await.is_ok()
            && let Ok(response) = sender.send_request(request.clone()).await
        {
            return Ok((sender, response));
        }
        let connector = https::connector(&peer.ca_bundle, None)?;
        let stream = via.connect(&*self.nodes).await?;
        let mut sender =
            https::handshake(https::secure(&connector, &peer.host, stream).await?).await?;
        let response = sender.send_request(request).await;
        Ok((sender, response.map_err(|error| error.to_string())?))
    }
}

fn endpoint(via: &Via) -> String {
    match via {
        Via::Tcp(host, port) => format!("{host}:{port}"),
        Via::Tunnel(request) => format!("{} {:?}", request.uid, request.target),
    }
}

#[async_trait]
impl WebhookClient for HttpsWebhookClient {
    async fn post(
        &self,
        config: &ClientConfig,
        body: Bytes,
        max_answer_bytes: usize,
    ) -> Result<Bytes, String> {
        self.call(config, "", body, max_answer_bytes).await
    }

    async fn post_with_timeout(
        &self,
        config: &ClientConfig,
        body: Bytes,
        max_answer_bytes: usize,
        timeout: Duration,
    ) -> Result<Bytes, String> {
        let query = format!("?timeout={}s", timeout.as_secs());
        self.call(config, &query, body, max_answer_bytes).await
    }
}
