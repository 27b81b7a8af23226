//! The one HTTPS port, for the API, agents, peers and the plain log.
//!
//! A connection first holds a handshake slot, then a slot of its client's class (`slots`), so no class can use up another's.
//! `connection` serves HTTP until the client leaves or idles (`activity`), and `route` hands each request to its service.

mod activity;
mod allowance;
mod body;
mod browser;
mod connection;
mod drain;
mod limits;
mod peer;
mod revoked;
mod route;
mod sign_in;
mod slots;
mod warnings;

pub(crate) use drain::Drain;
pub use limits::Limits;
pub(crate) use route::Services;

use allowance::Allowance;
use apiserver::request::ClientCertificate;
use connection::Client;
use peer::Peer;
use security::authority::Issued;
use security::tls::Acceptor;
use slots::{Pool, Slotted};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use warnings::Warnings;

/// Connections that wait in the kernel to be accepted.
const BACKLOG: u32 = 4_096;
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
const AGENT_GROUPS: [&str; 2] = ["system:nodes", "system:simulated-nodes"];

pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.set_reuseaddr(true)?;
    // Accepted sockets inherit this. Nothing else ends an upgraded connection whose client has vanished.
    socket.set_keepalive(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

struct Listener {
    acceptor: watch::Receiver<Acceptor>,
    services: Services,
    limits: Limits,
    warnings: Warnings,
    handshakes: Pool,
    anonymous: Pool,
    users: Pool,
    agents: Pool,
    peers: Pool,
}

/// Accepts connections until it is dropped. It never waits for a slot, because the next connection may be a peer's.
pub(crate) async fn accept(
    socket: TcpListener,
    acceptor: watch::Receiver<Acceptor>,
    services: Services,
    limits: Limits,
) {
    let listener = Arc::new(Listener {
        acceptor,
        services,
        limits,
        warnings: Warnings::default(),
        handshakes: Pool::new(limits.handshakes),
        anonymous: Pool::new(limits.anonymous),
        users: Pool::new(limits.users),
        agents: Pool::new(limits.agents),
        peers: Pool::new(limits.peers),
    });
    loop {
        match socket.accept().await {
            Ok((stream, address)) => {
                // Small answers must not wait for more.
                let _ = stream.set_nodelay(true);
                let slot = listener.handshakes.take(source(address.ip()));
                let stream = Slotted::new(stream, slot);
                tokio::spawn(listener.clone().serve(stream, address));
                // Lets an evicted connection close its socket before the next one is opened.
                tokio::task::yield_now().await;
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                sleep(ACCEPT_RETRY).await;
            }
        }
    }
}

type Socket = Slotted<TcpStream>;

impl Listener {
    async fn serve(self: Arc<Self>, socket: Socket, address: SocketAddr) {
        let acceptor = self.acceptor.borrow().clone();
        let handshake = timeout(self.limits.handshake_timeout, acceptor.tls.accept(socket)).await;
        let mut stream = match handshake.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())) {
            Ok(stream) => stream,
            Err(error) => return self.handshake_failed(address, &error),
        };
        let (socket, session) = stream.get_mut();
        let chain = session.peer_certificates().unwrap_or_default();
        let caller = match acceptor.caller(address, chain) {
            Ok(caller) => caller,
            Err(error) => return self.handshake_failed(address, &io::Error::other(error)),
        };
        let (certificate, der) = (caller.certificate.clone(), chain.first());
        let issued = der.filter(|_| certificate.is_some());
        let issued = issued.and_then(|der| Issued::from_der(der));
        if let Some(refusal) = issued.as_ref().and_then(|it| self.refusal(it, address)) {
            socket.replace_slot(self.anonymous.take(source(address.ip())));
            return revoked::serve(stream, self.services.api.clone(), caller, refusal).await;
        }
        let peer = certificate
            .as_deref()
            .zip(der)
            .and_then(|(certificate, der)| Peer::of(&self.services.replica, certificate, der));
        let slot = match certificate.as_deref() {
            None => self.anonymous.take(source(address.ip())),
            Some(certificate) => {
                let pool = match peer {
                    Some(_) => &self.peers,
                    None if is_agent(certificate) => &self.agents,
                    None => &self.users,
                };
                pool.take(certificate.common_name.clone())
            }
        };
        let connections = &self.services.connections;
        socket.registration = issued
            .map(|issued| connections.register(address, issued, chain.to_vec(), slot.closer()));
        let evicted = slot.evicted();
        let allowance = || Allowance::new(slot.handle(), self.users.clone());
        let allowance = certificate.is_none().then(allowance);
        socket.replace_slot(slot);
        let client = Client {
            caller,
            peer,
            allowance,
        };
        connection::serve(self, stream, client, evicted).await;
    }

    /// What the client is told, if its certificate is revoked.
    fn refusal(&self, certificate: &Issued, address: SocketAddr) -> Option<String> {
        let Services {
            connections,
            replica,
            ..
        } = &self.services;
        let message = connections
            .revocations(&replica.view())
            .find(certificate)?
            .message();
        let Issued { name, serial, .. } = certificate;
        if let Some(suppressed) = self.warnings.admit(address.ip(), serial.clone()) {
            tracing::warn!(remote = %address, name, serial, suppressed, "rejected a revoked certificate");
        }
        Some(message)
    }

    fn handshake_failed(&self, address: SocketAddr, error: &io::Error) {
        // A TCP health check connects and leaves.
        let left = matches!(
            error.kind(),
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset
        );
        if left {
            tracing::debug!(remote = %address, %error, "client left during the TLS handshake");
        } else if let Some(suppressed) = self.warnings.admit(address.ip(), error.to_string()) {
            tracing::warn!(remote = %address, %error, suppressed, "failed TLS handshake");
        }
    }
}

fn is_agent(certificate: &ClientCertificate) -> bool {
    let mut groups = certificate.organizations.iter();
    groups.any(|group| AGENT_GROUPS.contains(&group.as_str()))
}

/// The holder of a slot without a certificate: an IPv4 address, or an IPv6 /64, since one host often has all of it.
fn source(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).to_string(),
    }
}
