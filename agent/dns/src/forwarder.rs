//! Asks the host's name servers or a stub domain's, in their order, and moves on when one fails or is slow.

mod cache;
mod exchange;

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use hickory_proto::op::{Message, ResponseCode};
use tokio::time::{Instant, sleep, timeout};

use crate::StubDomain;
use crate::slots::Slots;
use crate::wire::PORT;
use cache::Cache;
use hickory_proto::rr::Name;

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
    cache: Mutex<Cache>,
}

struct Upstream {
    /// The root for the host's servers.
    domain: Name,
    address: SocketAddr,
    demoted_until: Option<Instant>,
}

impl Forwarder {
    pub fn new(own_address: SocketAddr, stubs: &[StubDomain], cache_s: u32) -> Self {
        let stubs = stubs.iter().map(|it| Upstream {
            domain: it.name.clone(),
            address: it.server,
            demoted_until: None,
        });
        Self {
            own_address,
            upstreams: Mutex::new(stubs.collect()),
            cache: Mutex::new(Cache::new(cache_s)),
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
            domain: Name::root(),
            address,
            demoted_until: None,
        });
        let mut all = self.upstreams();
        all.retain(|it| !it.domain.is_root());
        all.extend(upstreams);
        self.cache().clear();
    }

    /// Returns the first reply that is not a server's failure, or else the last failure. `None` if no server replied in time, or if
    /// too many queries are in flight.
    pub async fn ask(&self, query: Message, client: IpAddr) -> Option<Vec<u8>> {
        if let Some(reply) = self.cache().get(&query, Instant::now()) {
            return Some(reply);
        }
        let _slot = self.slots.try_acquire(client)?;
        let mut failure = None;
        let answer = timeout(QUERY_TIMEOUT, self.ask_in_turn(&query, &mut failure)).await;
        answer
            .ok()
            .flatten()
            .inspect(|reply| self.cache().put(&query, reply, Instant::now()))
            .or(failure)
    }

    async fn ask_in_turn(&self, query: &Message, failure: &mut Option<Vec<u8>>) -> Option<Vec<u8>> {
        let mut waiting = self.ordered_servers(&query.queries.first()?.name);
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

    /// Those of the longest domain that has the name.
    fn ordered_servers(&self, name: &Name) -> VecDeque<SocketAddr> {
        let now = Instant::now();
        let upstreams = self.upstreams();
        let mut ordered: Vec<_> = upstreams
            .iter()
            .filter(|it| it.domain.zone_of(name))
            .collect();
        let longest = ordered.iter().map(|it| it.domain.num_labels()).max();
        ordered
            .retain(|it| Some(it.domain.num_labels()) == longest && it.address != self.own_address);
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

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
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
