//! An in-process network for tests, whose calls go straight to the peer's handler.
//!
//! It can only partition a server and delay calls. The simulation has its own network, with seeded faults.

#![allow(
    clippy::expect_used,
    reason = "the lock is held for a look-up only, which can't panic"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;

use crate::network::{ByteStream, Handler, Network, NetworkError, Peer, PeerIdentity, RefusalCode};

/// Connects the servers of one test.
#[derive(Clone, Default)]
pub struct MemoryHub {
    state: Arc<Mutex<HubState>>,
}

#[derive(Default)]
struct HubState {
    handlers: BTreeMap<String, Arc<dyn Handler>>,
    cut: BTreeSet<String>,
    delay: Duration,
}

impl MemoryHub {
    /// The network as the server of this name sees it.
    pub fn plug(&self, name: &str) -> Arc<MemoryNetwork> {
        Arc::new(MemoryNetwork {
            hub: self.clone(),
            name: name.to_owned(),
        })
    }

    /// Partitions a server from all others, or reconnects it.
    pub fn cut(&self, name: &str, cut: bool) {
        let mut state = self.state.lock().expect("no holder of this lock panics");
        if cut {
            state.cut.insert(name.to_owned());
        } else {
            state.cut.remove(name);
        }
    }

    /// Unregisters a server's handler, as if it had crashed.
    pub fn unplug(&self, name: &str) {
        self.state
            .lock()
            .expect("no holder of this lock panics")
            .handlers
            .remove(name);
    }

    /// Sets the one-way latency of calls.
    pub fn delay(&self, delay: Duration) {
        self.state
            .lock()
            .expect("no holder of this lock panics")
            .delay = delay;
    }
}

/// One server's connection to a [`MemoryHub`].
pub struct MemoryNetwork {
    hub: MemoryHub,
    name: String,
}

impl MemoryNetwork {
    fn find(&self, to: &Peer) -> Result<(Arc<dyn Handler>, Duration), NetworkError> {
        let state = self
            .hub
            .state
            .lock()
            .expect("no holder of this lock panics");
        let unreachable = |reason: &str| NetworkError::Unreachable {
            peer: to.to_string(),
            reason: reason.to_owned(),
        };
        if state.cut.contains(&self.name) || state.cut.contains(&to.name) {
            return Err(unreachable("cut"));
        }
        let handler = state
            .handlers
            .get(&to.name)
            .cloned()
            .ok_or_else(|| unreachable("not listening"))?;
        Ok((handler, state.delay))
    }

    fn identity(&self) -> PeerIdentity {
        PeerIdentity {
            name: self.name.clone(),
        }
    }
}

#[async_trait]
impl Network for MemoryNetwork {
    async fn call(
        &self,
        to: &Peer,
        method: &'static str,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, NetworkError> {
        let answer = async {
            let (handler, delay) = self.find(to)?;
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            let answer = handler.call(&self.identity(), method, body).await;
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            // A partition also drops the responses in flight.
            self.find(to)?;
            answer.map_err(|refusal| refused(to, refusal.code, refusal.message))
        };
        match tokio::time::timeout(deadline, answer).await {
            Ok(answer) => answer,
            Err(_) => Err(NetworkError::TimedOut {
                peer: to.to_string(),
                after: deadline,
            }),
        }
    }

    async fn stream(
        &self,
        to: &Peer,
        method: &'static str,
        body: Bytes,
        deadline: Duration,
    ) -> Result<ByteStream, NetworkError> {
        let (handler, _) = self.find(to)?;
        match tokio::time::timeout(deadline, handler.stream(&self.identity(), method, body)).await {
            Ok(stream) => stream.map_err(|refusal| refused(to, refusal.code, refusal.message)),
            Err(_) => Err(NetworkError::TimedOut {
                peer: to.to_string(),
                after: deadline,
            }),
        }
    }

    async fn duplex(
        &self,
        to: &Peer,
        method: &'static str,
        outgoing: BoxStream<'static, Bytes>,
        deadline: Duration,
    ) -> Result<ByteStream, NetworkError> {
        let (handler, _) = self.find(to)?;
        let from = self.identity();
        let opening = handler.duplex(&from, method, Box::pin(outgoing.map(Ok)));
        match tokio::time::timeout(deadline, opening).await {
            Ok(stream) => stream.map_err(|refusal| refused(to, refusal.code, refusal.message)),
            Err(_) => Err(NetworkError::TimedOut {
                peer: to.to_string(),
                after: deadline,
            }),
        }
    }

    fn serve(&self, handler: Arc<dyn Handler>) {
        self.hub
            .state
            .lock()
            .expect("no holder of this lock panics")
            .handlers
            .insert(self.name.clone(), handler);
    }
}

fn refused(to: &Peer, code: RefusalCode, message: String) -> NetworkError {
    NetworkError::Refused {
        peer: to.to_string(),
        code,
        message,
    }
}
