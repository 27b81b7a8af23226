//! The network between servers and agents. It drops, delays and duplicates messages, partitions hosts, limits the bandwidth of links,
//! and counts every fault.

use super::SimRng;
use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use seams::{ByteStream, Handler, Network, NetworkError, Peer, PeerIdentity};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The faults to inject into the network. Rates are in parts per million.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetFaults {
    /// The rate of lost messages.
    pub loss_rate: u64,
    /// The rate of delayed messages.
    pub delay_rate: u64,
    /// The longest delay of a delayed message.
    pub max_delay_ms: u64,
    /// The rate of duplicated messages.
    pub duplicate_rate: u64,
}

/// The RPC that asks a server for its highest supported format level (`replica::log_version`).
const VERSION_METHOD: &str = "level";
/// The longest delay between a message and its duplicate.
const MAX_DUPLICATE_DELAY_MS: u64 = 2_000;
/// A notification that has not arrived by then is lost.
const NOTIFICATION_LIFETIME: Duration = Duration::from_secs(5);
/// Unanswered keep-alive pings close a real connection after this long at most (`raft/grpc/src/client.rs`), which fails its calls.
const KEEP_ALIVE_LIMIT: Duration = Duration::from_secs(17);
/// The messages on a limited link take turns in packets of this size, as connections do.
const PACKET_BYTES: usize = 4 << 10;

/// The outcome of sending one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The message arrives after this delay.
    Arrives(Duration),
    Lost,
    Partitioned,
}

/// How many messages were sent, and how many each fault affected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NetCounts {
    pub sent: u64,
    pub lost: u64,
    pub delayed: u64,
    pub duplicated: u64,
    pub cut: u64,
}

/// The network shared by all servers, agents and clients. Clones share their state.
#[derive(Clone)]
pub struct SimNet(Arc<Mutex<NetState>>);

/// For each sender, a set of receivers.
#[derive(Default)]
struct Directions(BTreeMap<String, BTreeSet<String>>);

impl Directions {
    fn insert(&mut self, from: &[String], to: &[String]) {
        for sender in from {
            let receivers = self.0.entry(sender.clone()).or_default();
            receivers.extend(to.iter().cloned());
        }
    }

    fn contains(&self, from: &str, to: &str) -> bool {
        self.0
            .get(from)
            .is_some_and(|receivers| receivers.contains(to))
    }
}

struct NetState {
    rng: SimRng,
    faults: NetFaults,
    /// The base round-trip time between two servers. Injected delays add to it.
    round_trip: Duration,
    /// The limit of each of a server's links, in bits a second and in each direction.
    bandwidths: BTreeMap<String, u64>,
    /// By sender and receiver. A packet holds the lock while it is on the link.
    links: BTreeMap<(String, String), Arc<tokio::sync::Mutex<()>>>,
    /// The incarnation and RPC handler of each running server, by name.
    handlers: BTreeMap<String, (u64, Arc<dyn Handler>)>,
    incarnations: BTreeMap<String, u64>,
    /// The directions in which no message arrives.
    cut: Directions,
    /// The directions in which no call or stream can be opened.
    blocked_calls: Directions,
    /// For each agent, how often its connections were broken.
    connection_epochs: BTreeMap<String, u64>,
    /// Injected bug: the format level that every server appears to support.
    faked_version: Option<u32>,
    counts: NetCounts,
}

impl SimNet {
    pub fn new(rng: SimRng) -> Self {
        Self(Arc::new(Mutex::new(NetState {
            rng,
            faults: NetFaults::default(),
            round_trip: Duration::ZERO,
            bandwidths: BTreeMap::new(),
            links: BTreeMap::new(),
            handlers: BTreeMap::new(),
            incarnations: BTreeMap::new(),
            cut: Directions::default(),
            blocked_calls: Directions::default(),
            connection_epochs: BTreeMap::new(),
            faked_version: None,
            counts: NetCounts::default(),
        })))
    }

    pub fn set_faults(&self, faults: NetFaults) {
        self.lock().faults = faults;
    }

    /// Sets the base round-trip time between servers.
    pub fn set_round_trip(&self, round_trip: Duration) {
        self.lock().round_trip = round_trip;
    }

    /// Limits each link between this server and another, in each direction.
    pub fn limit_bandwidth(&self, server: &str, bits_per_s: u64) {
        self.lock().bandwidths.insert(server.to_owned(), bits_per_s);
    }

    pub fn lift_bandwidth_limits(&self) {
        self.lock().bandwidths.clear();
    }

    pub fn counts(&self) -> NetCounts {
        self.lock().counts
    }

    /// Partitions every host in `left` from every host in `right`.
    pub fn cut(&self, left: &[String], right: &[String]) {
        self.cut_one_way(left, right);
        self.cut_one_way(right, left);
    }

    /// Drops every message from a host in `from` to a host in `to`, responses included.
    pub fn cut_one_way(&self, from: &[String], to: &[String]) {
        self.lock().cut.insert(from, to);
    }

    /// Drops the calls and new streams from a server in `from` to a server in `to`. Responses and open streams are not affected.
    pub fn block_calls(&self, from: &[String], to: &[String]) {
        self.lock().blocked_calls.insert(from, to);
    }

    /// Removes all partitions.
    pub fn heal(&self) {
        let mut state = self.lock();
        (state.cut, state.blocked_calls) = Default::default();
    }

    /// Injected bug: answers every query for a server's supported format level with `version`.
    pub fn fake_supported_version(&self, version: u32) {
        self.lock().faked_version = Some(version);
    }

    /// Closes all open connections of an agent.
    pub fn break_connections(&self, agent: &str) {
        *self
            .lock()
            .connection_epochs
            .entry(agent.to_owned())
            .or_default() += 1;
    }

    /// How often this agent's connections were broken. A connection opened in an earlier epoch is closed.
    pub fn connection_epoch(&self, agent: &str) -> u64 {
        self.lock()
            .connection_epochs
            .get(agent)
            .copied()
            .unwrap_or_default()
    }

    /// Connects a new incarnation of a server. The handles of earlier incarnations stop working.
    pub fn attach(&self, name: &str) -> Arc<NetHandle> {
        let mut state = self.lock();
        let incarnation = state.incarnations.entry(name.to_owned()).or_default();
        *incarnation += 1;
        Arc::new(NetHandle {
            net: self.clone(),
            name: name.to_owned(),
            incarnation: *incarnation,
        })
    }

    /// Disconnects a crashed server: calls to it and from it fail.
    pub fn detach(&self, name: &str) {
        let mut state = self.lock();
        state.handlers.remove(name);
        *state.incarnations.entry(name.to_owned()).or_default() += 1;
    }

    /// Draws the outcome of one message, and counts it.
    pub fn delivery(&self, from: &str, to: &str) -> Delivery {
        let mut state = self.lock();
        state.counts.sent += 1;
        if state.cut.contains(from, to) {
            state.counts.cut += 1;
            return Delivery::Partitioned;
        }
        let faults = state.faults;
        if faults.loss_rate > 0 && state.rng.happens(faults.loss_rate) {
            state.counts.lost += 1;
            return Delivery::Lost;
        }
        if faults.delay_rate > 0 && state.rng.happens(faults.delay_rate) {
            state.counts.delayed += 1;
            return Delivery::Arrives(Duration::from_micros(
                state.rng.between(1_000, faults.max_delay_ms.max(1) * 1_000),
            ));
        }
        Delivery::Arrives(Duration::from_micros(state.rng.between(50, 500)))
    }

    /// Waits until a link has carried so many bytes.
    async fn carry(&self, from: &str, to: &str, bytes: usize) {
        let mut left = bytes;
        while left > 0
            && let Some(bits_per_s) = self.bandwidth(from, to)
        {
            let ends = (from.to_owned(), to.to_owned());
            let link = self.lock().links.entry(ends).or_default().clone();
            let packet = left.min(PACKET_BYTES);
            let _turn = link.lock().await;
            sleep(Duration::from_micros(
                packet as u64 * 8_000_000 / bits_per_s,
            ))
            .await;
            left -= packet;
        }
    }

    fn bandwidth(&self, from: &str, to: &str) -> Option<u64> {
        let state = self.lock();
        let limits = [from, to].map(|server| state.bandwidths.get(server));
        limits.into_iter().flatten().min().copied()
    }

    /// Draws whether a delivered message is duplicated, and returns the duplicate's delay.
    fn duplicate_delay(&self) -> Option<Duration> {
        let mut state = self.lock();
        let duplicate_rate = state.faults.duplicate_rate;
        if duplicate_rate == 0 || !state.rng.happens(duplicate_rate) {
            return None;
        }
        state.counts.duplicated += 1;
        let delay_us = state.rng.between(50, MAX_DUPLICATE_DELAY_MS * 1_000);
        Some(Duration::from_micros(delay_us))
    }

    /// Whether no partition stops a call in this direction.
    fn can_call(&self, from: &str, to: &str) -> bool {
        let state = self.lock();
        !state.cut.contains(from, to) && !state.blocked_calls.contains(from, to)
    }

    fn handler(&self, handle: &NetHandle, to: &Peer) -> Result<Arc<dyn Handler>, NetworkError> {
        let state = self.lock();
        let unreachable = |reason: &str| NetworkError::Unreachable {
            peer: to.to_string(),
            reason: reason.to_owned(),
        };
        if state.incarnations.get(&handle.name) != Some(&handle.incarnation) {
            return Err(unreachable("this server has crashed"));
        }
        state
            .handlers
            .get(&to.name)
            .map(|(_, handler)| handler.clone())
            .ok_or_else(|| unreachable("connection refused"))
    }

    fn lock(&self) -> MutexGuard<'_, NetState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The [`Network`] of one incarnation of a server.
#[derive(Clone)]
pub struct NetHandle {
    net: SimNet,
    name: String,
    incarnation: u64,
}

impl NetHandle {
    /// Waits for one message to arrive. If it is dropped, the connection to `peer` times out.
    async fn transmit(
        &self,
        peer: &Peer,
        [from, to]: [&str; 2],
        bytes: usize,
    ) -> Result<(), NetworkError> {
        self.net.carry(from, to, bytes).await;
        let one_way = self.net.lock().round_trip / 2;
        match self.net.delivery(from, to) {
            Delivery::Arrives(after) => {
                sleep(one_way + after).await;
                Ok(())
            }
            Delivery::Lost | Delivery::Partitioned => {
                sleep(KEEP_ALIVE_LIMIT).await;
                Err(NetworkError::Unreachable {
                    peer: peer.to_string(),
                    reason: "the connection timed out".to_owned(),
                })
            }
        }
    }

    /// Like [`Self::transmit`], for the first message of a call or stream.
    async fn dial(&self, to: &Peer, bytes: usize) -> Result<(), NetworkError> {
        if self.net.lock().blocked_calls.contains(&self.name, &to.name) {
            return std::future::pending().await;
        }
        self.transmit(to, [&self.name, &to.name], bytes).await
    }

    /// One direction of a stream with a peer. A lost chunk breaks it, as a connection that times out does.
    fn lossy(&self, peer: &Peer, [from, to]: [&str; 2], stream: ByteStream) -> ByteStream {
        let (net, peer) = (self.net.clone(), peer.clone());
        let (from, to) = (from.to_owned(), to.to_owned());
        Box::pin(stream.then(move |chunk| {
            let delivery = net.delivery(&from, &to);
            let peer = peer.to_string();
            let (net, from, to) = (net.clone(), from.clone(), to.clone());
            async move {
                net.carry(&from, &to, chunk.as_ref().map_or(0, Bytes::len))
                    .await;
                match delivery {
                    Delivery::Arrives(after) => {
                        sleep(after).await;
                        chunk
                    }
                    Delivery::Lost | Delivery::Partitioned => Err(NetworkError::Unreachable {
                        peer,
                        reason: "the stream broke".to_owned(),
                    }),
                }
            }
        }))
    }
}

/// Delivers a duplicate to the server that has the name `to` after the delay, and discards the response.
async fn deliver_duplicate(
    net: SimNet,
    from: PeerIdentity,
    to: String,
    method: &'static str,
    body: Bytes,
    after: Duration,
) {
    sleep(after).await;
    if !net.can_call(&from.name, &to) {
        return;
    }
    let listener = net.lock().handlers.get(&to).cloned();
    if let Some((_, handler)) = listener {
        let _ = handler.call(&from, method, body).await;
    }
}

#[async_trait]
impl Network for NetHandle {
    async fn call(
        &self,
        to: &Peer,
        method: &'static str,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, NetworkError> {
        if let Some(version) = self
            .net
            .lock()
            .faked_version
            .filter(|_| method == VERSION_METHOD)
        {
            return Ok(Bytes::copy_from_slice(&version.to_le_bytes()));
        }
        let exchange = async {
            self.dial(to, body.len()).await?;
            let handler = self.net.handler(self, to)?;
            let from = PeerIdentity {
                name: self.name.clone(),
            };
            if let Some(after) = self.net.duplicate_delay() {
                let (net, from, to) = (self.net.clone(), from.clone(), to.name.clone());
                tokio::spawn(deliver_duplicate(
                    net,
                    from,
                    to,
                    method,
                    body.clone(),
                    after,
                ));
            }
            // Spawned, so that the peer finishes the call even if the caller times out.
            let answer = tokio::spawn({
                let (body, method) = (body.clone(), method);
                async move { handler.call(&from, method, body).await }
            })
            .await;
            let response = answer.iter().flatten().next();
            self.transmit(to, [&to.name, &self.name], response.map_or(0, Bytes::len))
                .await?;
            // Either side may have crashed during the call.
            self.net.handler(self, to)?;
            match answer {
                Ok(Ok(answer)) => Ok(answer),
                Ok(Err(refusal)) => Err(NetworkError::Refused {
                    peer: to.to_string(),
                    code: refusal.code,
                    message: refusal.message,
                }),
                Err(_) => Err(NetworkError::Unreachable {
                    peer: to.to_string(),
                    reason: "the peer crashed during the call".to_owned(),
                }),
            }
        };
        timeout(deadline, exchange).await.unwrap_or_else(|_| {
            Err(NetworkError::TimedOut {
                peer: to.to_string(),
                after: deadline,
            })
        })
    }

    fn notify(&self, to: &Peer, method: &'static str, body: Bytes) -> bool {
        let handle = self.clone();
        let to = to.clone();
        tokio::spawn(async move { handle.call(&to, method, body, NOTIFICATION_LIFETIME).await });
        true
    }

    async fn stream(
        &self,
        to: &Peer,
        method: &'static str,
        body: Bytes,
        deadline: Duration,
    ) -> Result<ByteStream, NetworkError> {
        let opening = async {
            self.dial(to, body.len()).await?;
            let handler = self.net.handler(self, to)?;
            let from = PeerIdentity {
                name: self.name.clone(),
            };
            let answer = handler.stream(&from, method, body).await;
            answer.map_err(|refusal| NetworkError::Refused {
                peer: to.to_string(),
                code: refusal.code,
                message: refusal.message,
            })
        };
        let stream = timeout(deadline, opening).await.unwrap_or_else(|_| {
            Err(NetworkError::TimedOut {
                peer: to.to_string(),
                after: deadline,
            })
        })?;
        Ok(self.lossy(to, [&to.name, &self.name], stream))
    }

    async fn duplex(
        &self,
        to: &Peer,
        method: &'static str,
        outgoing: BoxStream<'static, Bytes>,
        deadline: Duration,
    ) -> Result<ByteStream, NetworkError> {
        let opening = async {
            self.dial(to, 0).await?;
            let handler = self.net.handler(self, to)?;
            let from = PeerIdentity {
                name: self.name.clone(),
            };
            let incoming = self.lossy(to, [&self.name, &to.name], Box::pin(outgoing.map(Ok)));
            let answer = handler.duplex(&from, method, incoming).await;
            answer.map_err(|refusal| NetworkError::Refused {
                peer: to.to_string(),
                code: refusal.code,
                message: refusal.message,
            })
        };
        let stream = timeout(deadline, opening).await.unwrap_or_else(|_| {
            Err(NetworkError::TimedOut {
                peer: to.to_string(),
                after: deadline,
            })
        })?;
        Ok(self.lossy(to, [&to.name, &self.name], stream))
    }

    fn serve(&self, handler: Arc<dyn Handler>) {
        let mut state = self.net.lock();
        if state.incarnations.get(&self.name) == Some(&self.incarnation) {
            state
                .handlers
                .insert(self.name.clone(), (self.incarnation, handler));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use seams::{Refusal, RefusalCode};
    use std::sync::atomic::{AtomicU64, Ordering};

    /// Counts the calls that reach it.
    #[derive(Default)]
    struct Echo(AtomicU64);

    #[async_trait]
    impl Handler for Echo {
        async fn call(&self, _: &PeerIdentity, _: &str, body: Bytes) -> Result<Bytes, Refusal> {
            self.0.fetch_add(1, Ordering::Relaxed);
            Ok(body)
        }

        async fn stream(
            &self,
            _: &PeerIdentity,
            method: &str,
            _: Bytes,
        ) -> Result<ByteStream, Refusal> {
            Err(Refusal::new(RefusalCode::UnknownMethod, method))
        }

        async fn duplex(
            &self,
            _: &PeerIdentity,
            _: &str,
            incoming: ByteStream,
        ) -> Result<ByteStream, Refusal> {
            Ok(incoming)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_way_partitions_affect_one_direction() {
        type Partition = fn(&SimNet, &[String], &[String]);
        // Rows: (partition, its direction, whether a's call reaches b, whether a gets the response)
        let rows: [(Partition, [&str; 2], bool, bool); 5] = [
            (SimNet::cut, ["b", "a"], false, false),
            (SimNet::cut_one_way, ["a", "b"], false, false),
            (SimNet::cut_one_way, ["b", "a"], true, false),
            (SimNet::block_calls, ["a", "b"], false, false),
            (SimNet::block_calls, ["b", "a"], true, true),
        ];
        for (row, (partition, [from, to], arrives, is_answered)) in rows.into_iter().enumerate() {
            let (net, echo) = (SimNet::new(SimRng::new(1, 1)), Arc::new(Echo::default()));
            net.attach("b").serve(echo.clone());
            let peer = Peer {
                id: 2,
                name: "b".into(),
                address: "b:6443".into(),
            };
            let handle = net.attach("a");
            let call = || handle.call(&peer, "echo", Bytes::new(), Duration::from_secs(1));
            partition(&net, &[from.into()], &[to.into()]);
            assert_eq!(call().await.is_ok(), is_answered, "row {row}");
            assert_eq!(echo.0.load(Ordering::Relaxed) == 1, arrives, "row {row}");
            net.heal();
            assert!(call().await.is_ok(), "row {row}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_dropped_call_fails_at_its_deadline_or_with_its_connection() {
        let net = SimNet::new(SimRng::new(1, 1));
        net.attach("b").serve(Arc::new(Echo::default()));
        net.cut(&["a".into()], &["b".into()]);
        let peer = Peer {
            id: 2,
            name: "b".into(),
            address: "b:6443".into(),
        };
        let handle = net.attach("a");

        for (deadline_s, fails_after_s) in [(5, 5), (120, 17)] {
            let started = tokio::time::Instant::now();
            let call = handle.call(&peer, "echo", Bytes::new(), Duration::from_secs(deadline_s));
            assert!(call.await.is_err());
            assert_eq!(started.elapsed().as_secs(), fails_after_s);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_limited_link_delays_a_large_call_and_lets_a_small_one_pass() {
        let net = SimNet::new(SimRng::new(1, 1));
        net.attach("b").serve(Arc::new(Echo::default()));
        net.limit_bandwidth("b", 1 << 20);
        let peer = Peer {
            id: 2,
            name: "b".into(),
            address: "b:6443".into(),
        };
        let handle = net.attach("a");
        let echo_s = async |bytes| {
            let started = tokio::time::Instant::now();
            let call = handle.call(&peer, "echo", vec![0; bytes].into(), Duration::MAX);
            call.await.unwrap();
            started.elapsed().as_secs()
        };

        assert_eq!(tokio::join!(echo_s(1 << 20), echo_s(100)), (16, 0));
        net.lift_bandwidth_limits();
        assert_eq!(echo_s(1 << 20).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn duplex_stream_carries_both_directions_until_a_cut() {
        let net = SimNet::new(SimRng::new(1, 1));
        net.attach("b").serve(Arc::new(Echo::default()));
        let peer = Peer {
            id: 2,
            name: "b".into(),
            address: "b:6443".into(),
        };
        let outgoing = futures::stream::repeat(Bytes::from("chunk")).boxed();
        let handle = net.attach("a");
        let opening = handle.duplex(&peer, "echo", outgoing, Duration::from_secs(1));
        let mut chunks = opening.await.unwrap();
        assert_eq!(chunks.next().await, Some(Ok(Bytes::from("chunk"))));
        net.cut(&["a".into()], &["b".into()]);
        assert!(chunks.next().await.unwrap().is_err());
    }
}
