//! Calls webhooks over HTTPS, and keeps the connections for the next calls.

use apiserver::node_streams::NodeStreams;
use apiserver::registry::WebhookClient;
use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, header};
use kinds::kind::{ClientConfig, WebhookAddress};
use outbound::Client;
use replica::Replica;
use security::Frontend;
use security::admission_config::WebhookUsers;
use security::https::{self, ClientIdentity, Route, Via};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};

/// Calls in flight to one webhook. Further ones wait, so that a slow webhook cannot take all of a node's tunnels.
const MAX_CALLS: usize = 32;
/// Connections kept for all webhooks together. A connection to a pod holds one of its node's tunnels.
const MAX_KEPT: usize = 2 * MAX_CALLS;

pub(crate) struct HttpsWebhookClient {
    replica: Replica,
    nodes: Arc<dyn NodeStreams>,
    frontend: watch::Receiver<Arc<Frontend>>,
    /// For each webhook that has calls in flight.
    slots: Mutex<BTreeMap<WebhookAddress, Weak<Semaphore>>>,
    /// The most recently used first.
    clients: Mutex<Vec<(Peer, Client)>>,
}

/// A connection is reused only where a new one would reach the same peer and check it in the same way.
#[derive(Clone, PartialEq)]
struct Peer {
    endpoints: Vec<Via>,
    /// The name that its certificate is checked for.
    host: String,
    ca_bundle: Vec<u8>,
    identity: Option<ClientIdentity>,
}

impl Peer {
    async fn connect(
        self,
        nodes: Arc<dyn NodeStreams>,
    ) -> Result<Box<dyn https::Connection>, String> {
        let connector = https::connector(&self.ca_bundle, self.identity.as_ref())?;
        https::connect_any(&self.endpoints, &*nodes, &connector, &self.host).await
    }
}

impl HttpsWebhookClient {
    pub fn new(
        replica: Replica,
        nodes: Arc<dyn NodeStreams>,
        frontend: watch::Receiver<Arc<Frontend>>,
    ) -> Self {
        Self {
            frontend,
            replica,
            nodes,
            slots: Mutex::default(),
            clients: Mutex::default(),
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

    /// Drops the least recently used clients beyond [`MAX_KEPT`]. Their calls in flight go on.
    fn client_of(&self, peer: Peer) -> Client {
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        let client = match clients.iter().position(|(known, _)| *known == peer) {
            Some(index) => clients.remove(index).1,
            None => {
                let (peer, nodes) = (peer.clone(), self.nodes.clone());
                Client::new(move || peer.clone().connect(nodes.clone()))
            }
        };
        clients.insert(0, (peer, client.clone()));
        let mut kept = 0;
        clients.retain(|(_, client)| {
            kept += client.open_connections().max(1);
            kept <= MAX_KEPT
        });
        client
    }

    /// `query` is empty or starts with `?`.
    async fn call(
        &self,
        config: &ClientConfig,
        users: Option<&WebhookUsers>,
        query: &str,
        body: Bytes,
        max_answer_bytes: usize,
    ) -> Result<Bytes, String> {
        let _slot = self.slots_of(&config.address).acquire_owned().await;
        let Route {
            host,
            authority,
            path,
            endpoints,
        } = Route::find(&self.replica, &config.address)?;
        let url = format!("https://{authority}{path}{query}");
        let (identity, authorization) = match users.and_then(|users| users.find(&authority)) {
            Some(user) => (user.identity()?, user.authorization()?),
            None => (None, None),
        };
        let peer = Peer {
            identity,
            endpoints,
            host,
            ca_bundle: config.ca_bundle.clone(),
        };
        let posting = async {
            let request = Request::post(&url)
                .header(header::HOST, &authority)
                .header(header::CONTENT_TYPE, "application/json")
                .header(header::ACCEPT, "application/json")
                .body(body);
            let mut request = request.map_err(|error| error.to_string())?;
            request
                .headers_mut()
                .extend(authorization.map(|value| (header::AUTHORIZATION, value)));
            let response = self.client_of(peer).send(request, max_answer_bytes).await?;
            let (status, body) = (response.status(), response.into_body());
            if status.is_success() {
                Ok(body)
            } else {
                Err(format!(
                    "the webhook answered {status}: {}",
                    https::quote(&body)
                ))
            }
        };
        let answer = posting.await;
        answer.map_err(|why| format!("Post \"{url}\": {why}"))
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
        self.call(config, None, "", body, max_answer_bytes).await
    }

    async fn post_admission(
        &self,
        config: &ClientConfig,
        body: Bytes,
        max_answer_bytes: usize,
        timeout: Duration,
        is_mutating: bool,
    ) -> Result<Bytes, String> {
        let query = format!("?timeout={}s", timeout.as_secs());
        let credentials = self.frontend.borrow().webhooks.clone();
        let users = if is_mutating {
            &credentials.mutating_webhooks
        } else {
            &credentials.validating_webhooks
        };
        self.call(config, Some(users), &query, body, max_answer_bytes)
            .await
    }
}
