//! The server's sockets, and the loops that keep its records and upstream servers current.
//!
//! These loops stand in for hickory-server's, which neither bound TCP connections nor answer a query without starting a task.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use agent_network::cluster::ClusterWatch;
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, SockaddrStorage, sockopt};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::HostResolver;
use crate::forwarder::Forwarder;
use crate::resolver::{Resolver, Step};
use crate::slots::Slots;
use crate::wire::{self, Transport, UDP_BUFFER_LEN};
use crate::zone::Zone;

const MAX_CONNECTIONS: usize = 256;
const MAX_CONNECTIONS_PER_CLIENT: usize = 64;
/// For a whole request to arrive over TCP, or a whole response to leave.
const TCP_TIMEOUT: Duration = Duration::from_secs(5);
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);
/// Keeps a lasting error, such as a lack of file descriptors, from becoming a busy loop.
const SOCKET_ERROR_PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Default, serde::Serialize, serde::Deserialize)]
pub struct ServerConfig {
    /// For example `cluster.local`.
    pub domain: String,
    /// Names the upstream servers, as for [`HostResolver::read`]. Changes to the file take effect while the server runs.
    pub resolv_conf: Option<PathBuf>,
    pub stub_domains: Vec<crate::StubDomain>,
    /// The longest that an upstream reply is kept. 0 turns the cache off.
    pub cache_s: u32,
}

pub struct Server {
    udp: UdpSocket,
    tcp: TcpListener,
    resolver: Resolver,
    resolv_conf: Option<PathBuf>,
    host_servers: Vec<IpAddr>,
    retirement: Retirement,
}

/// Makes way for a successor.
#[derive(Clone, Default)]
pub struct Retirement(Arc<tokio::sync::Notify>);

impl Retirement {
    /// Closes the TCP listener. UDP is served until a successor binds the port, and open connections until they end.
    pub fn begin(&self) {
        self.0.notify_one();
    }
}

impl Server {
    /// Listens on UDP and TCP. Fails if the address is a wildcard or unavailable, the domain is invalid, or the `resolv.conf` cannot
    /// be read.
    pub async fn bind(address: SocketAddr, config: ServerConfig) -> io::Result<Server> {
        Self::open(address, config, false).await
    }

    /// The same beside a running server, which gets no more queries over UDP.
    pub async fn take_over(address: SocketAddr, config: ServerConfig) -> io::Result<Server> {
        Self::open(address, config, true).await
    }

    pub fn retirement(&self) -> Retirement {
        self.retirement.clone()
    }

    async fn open(
        address: SocketAddr,
        config: ServerConfig,
        takes_over: bool,
    ) -> io::Result<Server> {
        let invalid = |message| io::Error::new(io::ErrorKind::InvalidInput, message);
        if address.ip().is_unspecified() {
            // It would be an open resolver on every interface, and could not tell its own address from an upstream server's.
            return Err(invalid(format!(
                "the DNS server needs a specific address, not {address}"
            )));
        }
        let zone = Zone::new(&config.domain, address.ip()).ok_or_else(|| {
            invalid(format!(
                "the cluster domain {:?} is not a valid domain name",
                config.domain
            ))
        })?;
        let host_servers = read_servers(config.resolv_conf.clone()).await?;
        let (tcp, udp) = listen(address, takes_over).map_err(|error| {
            let message = format!("failed to listen for DNS on {address}: {error}");
            io::Error::new(error.kind(), message)
        })?;
        let forwarder = Forwarder::new(udp.local_addr()?, &config.stub_domains, config.cache_s);
        forwarder.set_servers(&host_servers);
        Ok(Server {
            udp,
            tcp,
            resolver: Resolver::new(zone, forwarder),
            resolv_conf: config.resolv_conf,
            host_servers,
            retirement: Retirement::default(),
        })
    }

    /// Serves until the future is dropped. If `cluster` is closed, its last version stays in use.
    pub async fn run(self, mut cluster: ClusterWatch) {
        let resolver = Arc::new(self.resolver);
        apply_cluster(&resolver, &mut cluster);
        let follow_cluster = async {
            while cluster.changed().await.is_ok() {
                apply_cluster(&resolver, &mut cluster);
            }
        };
        tokio::join!(
            follow_cluster,
            follow_resolv_conf(&resolver.forwarder, self.resolv_conf, self.host_servers),
            serve_udp(self.udp, &resolver),
            serve_tcp(self.tcp, &resolver, self.retirement),
        );
    }
}

/// Both sockets have SO_REUSEADDR. TCP comes first, because a second UDP socket with that option would take over the queries of a
/// running server instead of failing.
fn listen(address: SocketAddr, takes_over: bool) -> io::Result<(TcpListener, UdpSocket)> {
    if !takes_over {
        // Unlike the listener below, this one fails beside any other.
        std::net::TcpListener::bind(address)?;
    }
    let tcp = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    tcp.set_reuseaddr(true)?;
    tcp.set_reuseport(true)?;
    tcp.bind(address)?;
    let tcp = tcp.listen(MAX_CONNECTIONS as u32)?;
    let family = match address {
        SocketAddr::V4(_) => AddressFamily::Inet,
        SocketAddr::V6(_) => AddressFamily::Inet6,
    };
    let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
    let udp = socket::socket(family, SockType::Datagram, flags, None)?;
    socket::setsockopt(&udp, sockopt::ReuseAddr, &true)?;
    socket::bind(udp.as_raw_fd(), &SockaddrStorage::from(tcp.local_addr()?))?;
    Ok((tcp, UdpSocket::from_std(udp.into())?))
}

fn apply_cluster(resolver: &Resolver, cluster: &mut ClusterWatch) {
    let newest = cluster.borrow_and_update().clone();
    if let Some(newest) = newest {
        resolver.update(newest);
    }
}

async fn read_servers(path: Option<PathBuf>) -> io::Result<Vec<IpAddr>> {
    let host = tokio::task::spawn_blocking(move || HostResolver::read(path.as_deref()));
    Ok(host.await??.servers)
}

/// Polls, because the file is often a symbolic link whose target is replaced.
async fn follow_resolv_conf(forwarder: &Forwarder, path: Option<PathBuf>, mut known: Vec<IpAddr>) {
    let mut failing = false;
    loop {
        sleep(RELOAD_INTERVAL).await;
        let servers = read_servers(path.clone()).await;
        let failed_before = std::mem::replace(&mut failing, servers.is_err());
        match servers {
            Ok(servers) if servers != known => {
                forwarder.set_servers(&servers);
                known = servers;
            }
            Err(error) if !failed_before => {
                tracing::warn!(%error, "failed to reload the upstream name servers; keeping the previous ones");
            }
            _ => {}
        }
    }
}

async fn serve_udp(socket: UdpSocket, resolver: &Arc<Resolver>) {
    let socket = Arc::new(socket);
    let mut forwarding = JoinSet::new();
    let mut buffer = vec![0; UDP_BUFFER_LEN];
    loop {
        let (len, client) = match socket.recv_from(&mut buffer).await {
            Ok(received) => received,
            Err(error) => {
                tracing::warn!(%error, "failed to receive a DNS query");
                sleep(SOCKET_ERROR_PAUSE).await;
                continue;
            }
        };
        match resolver.handle(&buffer[..len], Transport::Udp) {
            Step::Ignore => {}
            Step::Respond(response) => send(&socket, &response, client).await,
            Step::Forward(pending) => {
                while forwarding.try_join_next().is_some() {}
                let (socket, resolver) = (socket.clone(), resolver.clone());
                forwarding.spawn(async move {
                    if let Some(response) = resolver.forward(pending, client.ip()).await {
                        send(&socket, &response, client).await;
                    }
                });
            }
        }
    }
}

async fn send(socket: &UdpSocket, response: &[u8], client: SocketAddr) {
    if let Err(error) = socket.send_to(response, client).await {
        tracing::debug!(%client, %error, "failed to send a DNS response");
    }
}

async fn serve_tcp(listener: TcpListener, resolver: &Arc<Resolver>, retirement: Retirement) {
    let slots = Slots::new(MAX_CONNECTIONS, MAX_CONNECTIONS_PER_CLIENT);
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            biased;
            accepted = listener.accept() => accepted,
            () = retirement.0.notified() => break,
        };
        let (stream, client) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "failed to accept a DNS connection");
                sleep(SOCKET_ERROR_PAUSE).await;
                continue;
            }
        };
        while connections.try_join_next().is_some() {}
        let Some(slot) = slots.try_acquire(client.ip()) else {
            tracing::debug!(%client, "too many DNS connections; closing the new one");
            continue;
        };
        let resolver = resolver.clone();
        connections.spawn(async move {
            if let Err(error) = serve_connection(stream, client.ip(), &resolver).await {
                tracing::trace!(%client, %error, "DNS connection ended");
            }
            drop(slot);
        });
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

async fn serve_connection(
    mut stream: TcpStream,
    client: IpAddr,
    resolver: &Resolver,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    loop {
        let request = timeout(TCP_TIMEOUT, wire::read_frame(&mut stream)).await??;
        let response = match resolver.handle(&request, Transport::Tcp) {
            Step::Ignore => None,
            Step::Respond(response) => Some(response),
            Step::Forward(pending) => resolver.forward(pending, client).await,
        };
        let Some(response) = response else {
            return Ok(());
        };
        timeout(TCP_TIMEOUT, wire::write_frame(&mut stream, &response)).await??;
    }
}
