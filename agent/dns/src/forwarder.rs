//! Asks the host's name servers, in their order, and moves on when one fails or is slow.

mod exchange;

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use hickory_proto::op::{Message, ResponseCode};
use tokio::time::{Instant, sleep, timeout};

use crate::slots::Slots;

const PORT: u16 = 53;
/// After this long without a reply the next server is asked too. The earlier ones may still answer.
const NEXT_SERVER_DELAY: Duration = Duration::from_secs(1);
/// Shorter than the 5 s after which libc gives up.
const QUERY_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a silent or unreachable server is asked last.
const DEMOTION: Duration = Duration::from_secs(10);
const MAX_QUERIES: usize = 512;
const MAX_QUERIES_PER_CLIENT: usize = 256;

pub(crate) struct Forwarder {
    own_address: SocketAddr,
    upstreams: Mutex<Vec<Upstream>>,
    slots: Arc<Slots>,
}

struct Upstream {
    address: SocketAddr,
    demoted_until: Option<Instant>,
}

impl Forwarder {
    pub fn new(own_address: SocketAddr) -> Self {
        Self {
            own_address,
            upstreams: Mutex::default(),
            slots: Slots::new(MAX_QUERIES, MAX_QUERIES_PER_CLIENT),
        }
    }

    /// Leaves out this server's own address, which would be a loop.
    pub fn set_servers(&self, servers: &[IpAddr]) {
        let addresses = servers.iter().map(|server| match server.to_canonical() {
            // Linux delivers these to loopback.
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, PORT).into(),
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, PORT).into(),
            ip => SocketAddr::new(ip, PORT),
        });
        let addresses: Vec<_> = addresses.filter(|a| *a != self.own_address).collect();
        if addresses.is_empty() {
            tracing::warn!(
                configured = ?servers,
                "no usable upstream name server; names outside the cluster will not resolve (see --resolv-conf)"
            );
        } else {
            tracing::info!(upstreams = ?addresses, "forwarding DNS queries for names outside the cluster");
        }
        let upstreams = addresses.into_iter().map(|address| Upstream {
            address,
            demoted_until: None,
        });
        *self.upstreams() = upstreams.collect();
    }

    /// Returns the first reply that is not a server's failure, or else the last failure. `None` if no server replied in time, or if
    /// too many queries are in flight.
    pub async fn ask(&self, query: Message, client: IpAddr) -> Option<Vec<u8>> {
        let _slot = self.slots.try_acquire(client)?;
        let mut failure = None;
        let answer = timeout(QUERY_TIMEOUT, self.ask_in_turn(&query, &mut failure)).await;
        answer.ok().flatten().or(failure)
    }

    async fn ask_in_turn(&self, query: &Message, failure: &mut Option<Vec<u8>>) -> Option<Vec<u8>> {
        let mut waiting = self.ordered_servers();
        let mut running = FuturesUnordered::new();
        loop {
            let started = waiting.pop_front();
            running.extend(started.map(|server| async move {
                (server, exchange::exchange(server, query.clone()).await)
            }));
            let (server, result) = tokio::select! {
                finished = running.next() => finished?,
                () = sleep(NEXT_SERVER_DELAY), if started.is_some() => {
                    self.set_demoted(started?, true);
                    continue;
                }
            };
            self.set_demoted(server, result.is_err());
            match result {
                Ok((header, bytes)) if is_failure(header.response_code) => *failure = Some(bytes),
                Ok((_, bytes)) => return Some(bytes),
                Err(error) => {
                    tracing::debug!(%server, %error, "failed to query an upstream name server");
                }
            }
        }
    }

    fn ordered_servers(&self) -> VecDeque<SocketAddr> {
        let now = Instant::now();
        let upstreams = self.upstreams();
        let mut ordered: Vec<_> = upstreams.iter().collect();
        ordered.sort_by_key(|upstream| upstream.demoted_until.filter(|until| *until > now));
        ordered.iter().map(|upstream| upstream.address).collect()
    }

    fn set_demoted(&self, server: SocketAddr, demoted: bool) {
        for upstream in self.upstreams().iter_mut() {
            if upstream.address == server {
                upstream.demoted_until = demoted.then(|| Instant::now() + DEMOTION);
            }
        }
    }

    fn upstreams(&self) -> MutexGuard<'_, Vec<Upstream>> {
        let upstreams = self.upstreams.lock();
        upstreams.unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether another server might do better. NXDOMAIN is an answer.
fn is_failure(code: ResponseCode) -> bool {
    use ResponseCode::{FormErr, NotImp, Refused, ServFail};
    matches!(code, ServFail | Refused | NotImp | FormErr)
}
