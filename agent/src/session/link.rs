//! Keeps one session open: tries the servers in turn with back-off, passes incoming messages through `Session`, and sends the
//! outbox and the streams' data. It returns only when the receiver of its commands is dropped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use futures::StreamExt;
use serde_json::Value;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};

use crate::proto::{self, AgentMessage, agent_message::Kind};
use crate::session::dial::Uplink;
use crate::session::dial::{Connection, Dialer};
use crate::session::jitter::Jitter;
use crate::session::objects::Objects;
use crate::session::outbox::Outbox;
use crate::session::{Command, Refusal, Seen, Session, StreamCommand};

/// The first wait after all servers were tried; doubles up to the longest.
const DIAL_BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(100))
    .with_max_delay(Duration::from_secs(5))
    .without_max_times();
/// A session that ends sooner counts as a failure, because opening each one is a write to the log.
const STABLE_SESSION: Duration = Duration::from_secs(10);
/// How long a dial may take.
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a server may take until its Welcome: it writes the session's opening and the Node first, and a thousand nodes may ask at once.
/// A server that has died is noticed sooner, by the connection.
pub const WELCOME_TIMEOUT: Duration = Duration::from_secs(25);
/// Stream messages that wait to be sent. Past it the streams wait, reports do not.
pub const STREAM_QUEUE: usize = 32;

/// What a link needs to introduce its node.
pub struct LinkConfig {
    pub node_name: String,
    pub simulated: bool,
    /// URLs, tried in turn.
    pub servers: Vec<String>,
    pub seen: Seen,
    pub jitter: Jitter,
    /// `None` for a node that uses no objects.
    pub objects: Option<Objects>,
}

/// The node as it is when a session opens.
pub type DescribeNode = Arc<dyn Fn() -> Value + Send + Sync>;
/// Called with what must outlive the process, after each Welcome and SnapshotEnd.
pub type SaveSeen = Arc<dyn Fn(&Seen) + Send + Sync>;

/// Runs until `commands` has no receiver.
pub async fn keep(
    config: LinkConfig,
    dialer: Arc<dyn Dialer>,
    outbox: Outbox,
    commands: mpsc::Sender<Command>,
    mut streams: mpsc::Receiver<proto::StreamData>,
    describe: DescribeNode,
    remember: SaveSeen,
) {
    let LinkConfig {
        node_name,
        simulated,
        servers: configured,
        seen,
        mut jitter,
        objects,
    } = config;
    assert!(
        !configured.is_empty(),
        "an agent has at least one server to dial"
    );
    let mut session = Session::new(seen);
    let mut next = jitter.below(configured.len() as u64) as usize;
    let mut failures = 0u32;
    let mut short_sessions = 0u32;
    // By server: the failure that was last logged, so that retries do not repeat it.
    let mut logged = BTreeMap::new();
    while !commands.is_closed() {
        let servers = dialer.servers(&configured);
        let server = &servers[next % servers.len()];
        next += 1;
        session.reopen();
        let mut hello = session.hello(&node_name, &describe(), simulated);
        if !outbox.needs_snapshot() {
            hello.held = session.held(|key| objects.as_ref().is_none_or(|it| it.contains(key)));
        }
        let dialled = Instant::now();
        let ended = match timeout(DIAL_TIMEOUT, dialer.dial(server)).await {
            Err(_) => "timed out while connecting".to_owned(),
            Ok(Err(error)) => error.to_string(),
            Ok(Ok(connection)) => {
                let link = Link {
                    session: &mut session,
                    outbox: &outbox,
                    commands: &commands,
                    remember: &remember,
                    dialer: &dialer,
                    server,
                };
                link.serve(connection, hello, &mut streams).await
            }
        };
        if session.is_open() {
            if dialled.elapsed() >= STABLE_SESSION {
                short_sessions = 0;
            }
            failures = short_sessions;
            short_sessions += 1;
            logged.remove(server);
            if commands
                .send(Command::Stream(StreamCommand::CloseAll))
                .await
                .is_err()
            {
                return;
            }
        } else if logged.get(server) != Some(&ended) {
            // Simulated nodes come by the thousand.
            if !simulated {
                tracing::warn!(server, reason = ended, "failed to connect to server");
            }
            logged.retain(|known, _| servers.contains(known));
            logged.insert(server.clone(), ended.clone());
        }
        failures += 1;
        tracing::debug!(node = node_name, server, reason = ended, "session ended");
        tokio::select! {
            () = sleep(jitter.spread(backoff(failures, servers.len()))) => {}
            () = commands.closed() => return,
        }
    }
}

/// The wait before the next dial: short while there are servers not yet tried.
fn backoff(failures: u32, servers: usize) -> Duration {
    let rounds = failures.saturating_sub(1) / servers as u32;
    DIAL_BACKOFF
        .build()
        .nth(rounds.min(10) as usize)
        .expect("the back-off is endless")
}

struct Link<'a> {
    session: &'a mut Session,
    outbox: &'a Outbox,
    commands: &'a mpsc::Sender<Command>,
    remember: &'a SaveSeen,
    dialer: &'a Arc<dyn Dialer>,
    server: &'a str,
}

impl Link<'_> {
    /// One session from Hello to its end. Says why it ended.
    async fn serve(
        mut self,
        connection: Connection,
        hello: proto::Hello,
        streams: &mut mpsc::Receiver<proto::StreamData>,
    ) -> String {
        let Connection { up, mut down } = connection;
        if send(&up, Kind::Hello(hello), DIAL_TIMEOUT).await.is_err() {
            return "the connection closed before the handshake".to_owned();
        }
        match timeout(WELCOME_TIMEOUT, down.next()).await {
            Err(_) => return "timed out waiting for the server to accept the session".to_owned(),
            Ok(message) => {
                if let Err(reason) = self.receive(message).await {
                    return reason;
                }
            }
        }
        if !self.session.is_open() {
            return "the server did not accept the session".to_owned();
        }
        let connected = Command::Stream(StreamCommand::Connected(Uplink {
            dialer: self.dialer.clone(),
            server: self.server.to_owned(),
            epoch: self.session.seen().epoch,
        }));
        if self.commands.send(connected).await.is_err() {
            return "the agent is shutting down".to_owned();
        }
        self.outbox.set_usage_period(self.session.usage_period_ms());
        // What is left of streams that the session before carried: their ids mean nothing here.
        while streams.try_recv().is_ok() {}
        let silence = Duration::from_millis(u64::from(self.session.session_timeout_ms()));
        let beat = Duration::from_millis(u64::from(self.session.heartbeat_ms()));
        let mut beats = interval_at(Instant::now() + beat, beat);
        beats.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut sequence = 0;
        let mut heard = Instant::now();
        loop {
            let outgoing = tokio::select! {
                biased;
                () = self.commands.closed() => return "the agent is shutting down".to_owned(),
                message = down.next() => {
                    heard = Instant::now();
                    let had_snapshot = self.session.has_snapshot();
                    if let Err(reason) = self.receive(message).await {
                        return reason;
                    }
                    // This heartbeat lets the server send the next agent's snapshot.
                    if !had_snapshot && self.session.has_snapshot() {
                        beats.reset_immediately();
                    }
                    continue;
                }
                _ = beats.tick() => {
                    if heard.elapsed() > silence {
                        return format!("no message from the server for {silence:?}");
                    }
                    self.outbox.repeat_differing();
                    sequence += 1;
                    Kind::Heartbeat(proto::Heartbeat { sequence })
                }
                () = self.outbox.ready() => {
                    while let Some(message) = self.outbox.take() {
                        let Some(kind) = message.kind else { continue };
                        if send(&up, kind, silence).await.is_err() {
                            return "failed to send to the server: timed out or connection closed".to_owned();
                        }
                    }
                    continue;
                }
                Some(data) = streams.recv() => Kind::StreamData(data),
            };
            if send(&up, outgoing, silence).await.is_err() {
                return "failed to send to the server: timed out or connection closed".to_owned();
            }
        }
    }

    async fn receive(
        &mut self,
        message: Option<Result<proto::ServerMessage, crate::session::dial::DialError>>,
    ) -> Result<(), String> {
        let message = match message {
            None => return Err("the server closed the session".to_owned()),
            Some(Err(error)) => return Err(error.to_string()),
            Some(Ok(message)) => message,
        };
        if let Some(takes) = takes_stop_signals(&message) {
            self.outbox.set_takes_stop_signals(takes);
        }
        let command = match self.session.receive(message) {
            Ok(Some(command)) => command,
            Ok(None) => return Ok(()),
            Err(
                refusal
                @ (Refusal::OtherCluster { .. } | Refusal::Fenced(_) | Refusal::Protocol(_)),
            ) => {
                tracing::warn!(%refusal, "ending the session");
                return Err(refusal.to_string());
            }
            Err(refusal) => return Err(refusal.to_string()),
        };
        match &command {
            Command::Welcomed {
                is_resumed: true, ..
            } => self.outbox.resend_unconfirmed(),
            Command::Welcomed { .. } => self.outbox.resend_all(),
            Command::Assign { pod, .. } => self.outbox.compare(pod),
            _ => {}
        }
        if matches!(command, Command::Welcomed { .. } | Command::Complete { .. }) {
            (self.remember)(self.session.seen());
        }
        self.commands
            .send(command)
            .await
            .map_err(|_| "the agent is shutting down".to_owned())
    }
}

async fn send(up: &mpsc::Sender<AgentMessage>, kind: Kind, patience: Duration) -> Result<(), ()> {
    match timeout(patience, up.send(AgentMessage { kind: Some(kind) })).await {
        Ok(Ok(())) => Ok(()),
        _ => Err(()),
    }
}

/// `None` if the message does not say.
fn takes_stop_signals(message: &proto::ServerMessage) -> Option<bool> {
    use proto::server_message::Kind::{HeartbeatAck, Welcome};

    match message.kind.as_ref()? {
        Welcome(welcome) => Some(welcome.takes_stop_signals),
        HeartbeatAck(ack) => Some(ack.takes_stop_signals),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_doubles_after_each_round_of_all_servers() {
        let failures = [1, 3, 4, 7, 16, 19, u32::MAX];
        let waits_ms = failures.map(|failures| backoff(failures, 3).as_millis());
        assert_eq!(waits_ms, [100, 100, 200, 400, 3_200, 5_000, 5_000]);
    }
}
