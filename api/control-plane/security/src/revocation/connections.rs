//! The open connections that have a client certificate. A certificate is verified once, in the handshake, so its connection must close
//! when it is revoked, expires, or loses its CA.

use super::{Revocation, RevocationList};
use crate::authority::{Issued, NODE_USER_PREFIX, check};
use eventstore::View;
use replica::keys::REVOCATIONS;
use rustls_pki_types::{CertificateDer, UnixTime};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio_util::sync::CancellationToken;

/// Cheap to clone. The listener's pools bound the number of connections.
#[derive(Clone, Default)]
pub struct Connections(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    list: Arc<RevocationList>,
    last_id: u64,
    open: BTreeMap<u64, Arc<Open>>,
}

struct Open {
    certificate: Issued,
    chain: Vec<CertificateDer<'static>>,
    close: CancellationToken,
}

impl Open {
    fn close(&self, cause: &str) {
        if !self.close.is_cancelled() {
            let Issued { name, serial, .. } = &self.certificate;
            tracing::info!(name, serial, cause, "closed a connection");
            self.close.cancel();
        }
    }
}

/// Forgets its connection when dropped.
pub struct Registration {
    connections: Connections,
    id: u64,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.connections.lock().open.remove(&self.id);
    }
}

impl Connections {
    /// The revocations as of `view` or later. New ones close the connections that they cover.
    pub fn revocations(&self, view: &View) -> Arc<RevocationList> {
        let mut state = self.lock();
        if view.last_change(REVOCATIONS) > state.list.revision {
            state.list = Arc::new(RevocationList::of(view));
            for open in state.open.values() {
                if state.list.find(&open.certificate).is_some() {
                    open.close("its certificate was revoked");
                }
            }
        }
        state.list.clone()
    }

    /// `close` is cancelled when the connection must close, which is at once if a revocation has just overtaken it.
    pub fn register(
        &self,
        certificate: Issued,
        chain: Vec<CertificateDer<'static>>,
        close: CancellationToken,
    ) -> Registration {
        let mut state = self.lock();
        if state.list.find(&certificate).is_some() {
            close.cancel();
        }
        state.last_id += 1;
        let id = state.last_id;
        let open = Open {
            certificate,
            chain,
            close,
        };
        state.open.insert(id, Arc::new(open));
        let connections = self.clone();
        Registration { connections, id }
    }

    /// Whether this user is connected with a certificate that the revocation covers.
    pub fn would_disconnect(&self, user: &str, revocation: &Revocation) -> bool {
        let state = self.lock();
        let mut certificates = state.open.values().map(|open| &open.certificate);
        certificates.any(|certificate| certificate.name == user && revocation.covers(certificate))
    }

    /// The certificates of the connected nodes, each once: the `limit` that expire first, in that order.
    pub fn node_certificates(&self, limit: usize) -> Vec<CertificateDer<'static>> {
        let open = Vec::from_iter(self.lock().open.values().cloned());
        let mut by_expiry = BTreeMap::new();
        for open in &open {
            let issued = &open.certificate;
            if issued.name.starts_with(NODE_USER_PREFIX) {
                let order = (issued.ends_s, &issued.name, &issued.serial);
                by_expiry.insert(order, open.chain.first());
            }
        }
        let certificates = by_expiry.into_values().flatten();
        certificates.take(limit).cloned().collect()
    }

    /// Servers stay connected, because they need each other to renew their certificates.
    pub fn close_expired(&self, now_s: i64) {
        for open in self.lock().open.values() {
            if !open.certificate.is_server && open.certificate.ends_s < now_s {
                open.close("its certificate has expired");
            }
        }
    }

    /// Verifies the connections after the one numbered `after` again, and returns the last one's number. It blocks for a while.
    pub fn close_untrusted(&self, ca_pem: &str, after: u64) -> u64 {
        let (open, last_id): (Vec<Arc<Open>>, u64) = {
            let state = self.lock();
            let open = state.open.range(after + 1..);
            (open.map(|(_, open)| open.clone()).collect(), state.last_id)
        };
        for open in open {
            if check::verify_chain(&open.chain, ca_pem.as_bytes(), UnixTime::now()).is_err() {
                open.close("its CA is no longer trusted");
            }
        }
        last_id
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expired_certificate_closes_its_connection_unless_it_is_a_servers() {
        let connections = Connections::default();
        let rows = [(false, 9, true), (false, 10, false), (true, 9, false)];
        let open = rows.map(|(is_server, ends_s, _)| {
            let certificate = Issued {
                is_server,
                ends_s,
                ..Issued::default()
            };
            let close = CancellationToken::new();
            let registration = connections.register(certificate, Vec::new(), close.clone());
            (close, registration)
        });
        connections.close_expired(10);
        let closed = open.map(|(close, _)| close.is_cancelled());
        assert_eq!(closed, rows.map(|(_, _, closed)| closed));
        assert!(connections.lock().open.is_empty());
    }
}
