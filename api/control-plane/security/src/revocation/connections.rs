//! The open connections that have a client certificate. A certificate is verified once, in the handshake, so its connection must close
//! when it is revoked, expires, or loses its CA.

use super::{Revocation, RevocationList};
use crate::authority::{Issued, NODE_USER_PREFIX, check};
use eventstore::View;
use replica::keys::REVOCATIONS;
use rustls_pki_types::{CertificateDer, UnixTime};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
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

impl State {
    fn enforce(&mut self, list: RevocationList) {
        for open in self.open.values() {
            open.close_if_revoked(&list);
        }
        self.list = Arc::new(list);
    }
}

struct Open {
    address: SocketAddr,
    certificate: Issued,
    chain: Vec<CertificateDer<'static>>,
    close: CancellationToken,
    /// Read and written under the lock of the state.
    has_reprieve: AtomicBool,
}

impl Open {
    fn close(&self, cause: &str) {
        if !self.close.is_cancelled() {
            let Issued { name, serial, .. } = &self.certificate;
            tracing::info!(name, serial, cause, "closed a connection");
            self.close.cancel();
        }
    }

    fn close_if_revoked(&self, list: &RevocationList) {
        if list.find(&self.certificate).is_some() && !self.has_reprieve.load(Ordering::Relaxed) {
            self.close("its certificate was revoked");
        }
    }
}

/// Until this is dropped, no revocation closes its connection.
pub struct Reprieve {
    connections: Connections,
    open: Arc<Open>,
}

impl Drop for Reprieve {
    fn drop(&mut self) {
        let state = self.connections.lock();
        self.open.has_reprieve.store(false, Ordering::Relaxed);
        self.open.close_if_revoked(&state.list);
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
            state.enforce(RevocationList::of(view));
        }
        state.list.clone()
    }

    /// `close` is cancelled when the connection must close, which is at once if a revocation has just overtaken it.
    pub fn register(
        &self,
        address: SocketAddr,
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
            address,
            certificate,
            chain,
            close,
            has_reprieve: AtomicBool::new(false),
        };
        state.open.insert(id, Arc::new(open));
        let connections = self.clone();
        Registration { connections, id }
    }

    /// For the connection from `address`, which asks for a revocation of its own certificate and must get the answer.
    /// None if the revocation does not cover it. A connection has one reprieve at a time, so it cannot prolong its life.
    pub fn reprieve(&self, address: SocketAddr, revocation: &Revocation) -> Option<Reprieve> {
        let state = self.lock();
        let mut all = state.open.values();
        let open =
            all.find(|open| open.address == address && revocation.covers(&open.certificate))?;
        if open.has_reprieve.swap(true, Ordering::Relaxed) {
            return None;
        }

        Some(Reprieve {
            connections: self.clone(),
            open: open.clone(),
        })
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
    use crate::revocation::Target;

    fn address(port: u16) -> SocketAddr {
        ([127, 0, 0, 1], port).into()
    }

    fn revocation_of(user: &str) -> Revocation {
        Revocation {
            target: Target::User(user.to_owned()),
            keys: Vec::new(),
            at_ms: 1,
            by: "ann".to_owned(),
            reason: String::new(),
        }
    }

    #[test]
    fn only_the_connection_that_revokes_its_own_certificate_outlives_the_revocation() {
        let connections = Connections::default();
        let [(asking, _first), (other, _second)] = [1, 2].map(|port| {
            let certificate = Issued {
                name: "ann".to_owned(),
                ..Issued::default()
            };
            let close = CancellationToken::new();
            let registration =
                connections.register(address(port), certificate, Vec::new(), close.clone());
            (close, registration)
        });
        let reprieve_for = |user| connections.reprieve(address(1), &revocation_of(user));
        assert!(reprieve_for("bob").is_none());

        drop(reprieve_for("ann").unwrap());
        assert!(!asking.is_cancelled(), "nothing is revoked yet");

        let reprieve = reprieve_for("ann").unwrap();
        let list = RevocationList::new(vec![revocation_of("ann")]);
        connections.lock().enforce(list);
        assert!(other.is_cancelled());
        assert!(!asking.is_cancelled());
        assert!(reprieve_for("ann").is_none());

        drop(reprieve);
        assert!(asking.is_cancelled());
    }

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
            let registration =
                connections.register(address(1), certificate, Vec::new(), close.clone());
            (close, registration)
        });
        connections.close_expired(10);
        let closed = open.map(|(close, _)| close.is_cancelled());
        assert_eq!(closed, rows.map(|(_, _, closed)| closed));
        assert!(connections.lock().open.is_empty());
    }
}
