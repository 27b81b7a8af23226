//! Calls webhooks over HTTPS, with one connection for each call.

use crate::https::{self, Route};
use apiserver::node_streams::NodeStreams;
use apiserver::registry::WebhookClient;
use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, header};
use http_body_util::Full;
use kinds::kind::{ClientConfig, WebhookAddress};
use replica::Replica;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tokio::sync::Semaphore;

/// Calls in flight to one webhook. Further ones wait, so that a slow webhook cannot take all of a node's tunnels.
const MAX_CALLS: usize = 32;

pub(crate) struct HttpsWebhookClient {
    replica: Replica,
    nodes: Arc<dyn NodeStreams>,
    /// For each webhook that has calls in flight.
    slots: Mutex<BTreeMap<WebhookAddress, Weak<Semaphore>>>,
}

impl HttpsWebhookClient {
    pub fn new(replica: Replica, nodes: Arc<dyn NodeStreams>) -> Self {
        Self {
            replica,
            nodes,
            slots: Mutex::default(),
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
}

#[async_trait]
impl WebhookClient for HttpsWebhookClient {
    async fn post(
        &self,
        config: &ClientConfig,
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
        let posting = async {
            let connector = https::connector(&config.ca_bundle, None)?;
            let stream = https::secure(&connector, &host, via.connect(&*self.nodes).await?).await?;
            let mut sender = https::handshake(stream).await?;
            let request = Request::post(&path)
                .header(header::HOST, &authority)
                .header(header::CONTENT_TYPE, "application/json")
                .header(header::ACCEPT, "application/json")
                .header(header::CONNECTION, "close")
                .body(Full::new(body));
            let request = request.map_err(|error| error.to_string())?;
            let response = sender.send_request(request).await;
            let response = response.map_err(|error| error.to_string())?;
            let (status, body) = https::read_answer(response, max_answer_bytes).await?;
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
}
