//! Simulated nodes: the agent crate's own simulated node and session code, connected to the servers through the fake network.

use crate::cluster::{Frontends, SimCluster};
use crate::fakes::{Delivery, EPOCH_MS, SimNet};
use crate::invariants::reported::Reports;
use agent::proto::{AgentMessage, ServerMessage, agent_message};
use agent::session::outbox::Outbox;
use agent::{
    Connection, DialError, Dialer, SimulatedConfig, Timestamp, WallClock, run_simulated_node,
};
use async_trait::async_trait;
use futures::StreamExt;
use nodes::AgentIdentity;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;

const PREFIX: &str = "node";
const QUEUE_CAPACITY: usize = 256;
/// The delay before TCP retransmits a lost segment (RFC 6298; at least 200 ms in practice).
const RETRANSMIT_DELAY: Duration = Duration::from_millis(220);

/// The capacity of each node.
pub const NODE_CPU: &str = "4";
pub const NODE_PODS: u32 = 20;

/// The name of node number `index`, from 1.
pub fn name(index: u32) -> String {
    format!("{PREFIX}-{index}")
}

/// The agents of a run. Dropping it kills them.
pub struct Agents {
    seed: u64,
    servers: Vec<String>,
    net: SimNet,
    frontends: Frontends,
    started: Instant,
    running: Vec<Agent>,
}

/// One process of an agent.
struct Agent {
    dialer: Arc<SimDialer>,
    outbox: Outbox,
    task: JoinHandle<()>,
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Agents {
    /// Starts `count` agents, which dial `servers`.
    pub fn start(
        count: u32,
        seed: u64,
        servers: Vec<String>,
        cluster: &SimCluster,
        started: Instant,
    ) -> Self {
        let mut agents = Self {
            seed,
            servers,
            net: cluster.net.clone(),
            frontends: cluster.frontends.clone(),
            started,
            running: Vec::new(),
        };
        agents.running = (1..=count).map(|index| agents.spawn(index)).collect();
        agents
    }

    pub fn count(&self) -> u32 {
        self.running.len() as u32
    }

    pub fn reports(&self) -> impl Iterator<Item = Reports> {
        self.running.iter().map(|agent| Reports {
            node: agent.dialer.name.clone(),
            // A simulated node reports its Node only in its Hello.
            node_status: agent.dialer.node.borrow()["status"].clone(),
            pods: agent.outbox.pod_reports(),
        })
    }

    /// Kills agent number `index`, from 1.
    pub fn stop(&self, index: u32) {
        self.running[index as usize - 1].task.abort();
    }

    pub fn stop_all(&self) {
        (1..=self.count()).for_each(|index| self.stop(index));
    }

    /// The new process knows nothing of the one before.
    pub fn restart(&mut self, index: u32) {
        self.running[index as usize - 1] = self.spawn(index);
    }

    pub fn restart_all(&mut self) {
        (1..=self.count()).for_each(|index| self.restart(index));
    }

    fn spawn(&self, index: u32) -> Agent {
        let config = SimulatedConfig {
            count: index,
            prefix: PREFIX.to_owned(),
            servers: self.servers.clone(),
            start_delay: Duration::from_millis(400),
            stop_delay: Duration::from_millis(300),
            cpu: NODE_CPU.to_owned(),
            memory: "8Gi".to_owned(),
            pods: NODE_PODS,
            seed: self.seed,
        };
        let dialer = Arc::new(SimDialer {
            name: name(index),
            net: self.net.clone(),
            frontends: self.frontends.clone(),
            node: watch::Sender::new(Value::Null),
        });
        let started = self.started;
        let wall_clock: WallClock = Arc::new(move || {
            let ms = EPOCH_MS + started.elapsed().as_millis() as i64;
            Timestamp::from_timestamp_millis(ms).unwrap_or_default()
        });

        let outbox = Outbox::default();
        let node = run_simulated_node(config, index, outbox.clone(), dialer.clone(), wall_clock);
        Agent {
            dialer,
            outbox,
            task: tokio::spawn(node),
        }
    }
}

struct SimDialer {
    name: String,
    net: SimNet,
    frontends: Frontends,
    /// The Node in the last Hello that arrived.
    node: watch::Sender<Value>,
}

#[async_trait]
impl Dialer for SimDialer {
    async fn dial(&self, server: &str) -> Result<Connection, DialError> {
        let unreachable = |reason: &str| DialError::Unreachable {
            server: server.to_owned(),
            reason: reason.to_owned(),
        };
        match self.net.delivery(&self.name, server) {
            Delivery::Arrives(after) => sleep(after).await,
            Delivery::Lost | Delivery::Partitioned => {
                sleep(Duration::from_secs(1)).await;
                return Err(unreachable("no answer"));
            }
        }
        let Some(hub) = self.frontends.hub(server) else {
            return Err(unreachable("connection refused"));
        };
        let (up, up_out) = mpsc::channel::<AgentMessage>(QUEUE_CAPACITY);
        let (up_in, inbound) = mpsc::channel::<AgentMessage>(QUEUE_CAPACITY);
        let (outbound, down_out) = nodes::outbound();
        let (down_in, down) = mpsc::channel::<ServerMessage>(QUEUE_CAPACITY);
        let wire = |from: &str, to: &str| Wire {
            net: self.net.clone(),
            from: from.to_owned(),
            to: to.to_owned(),
            agent: self.name.clone(),
            connection_epoch: self.net.connection_epoch(&self.name),
        };
        tokio::spawn(wire(&self.name, server).forward(up_out, up_in));
        tokio::spawn(wire(server, &self.name).forward(down_out, down_in));
        let identity = AgentIdentity {
            common_name: format!("system:node:{}", self.name),
            organizations: vec!["system:nodes".to_owned()],
        };
        let node = self.node.clone();
        let inbound = ReceiverStream::new(inbound).inspect(move |message| {
            if let Some(agent_message::Kind::Hello(hello)) = &message.kind {
                node.send_replace(serde_json::from_slice(&hello.node).unwrap_or_default());
            }
        });
        self.frontends.spawn(server, async move {
            hub.serve(identity, inbound, outbound).await;
        });
        Ok(Connection {
            up,
            down: ReceiverStream::new(down).map(Ok).boxed(),
        })
    }
}

/// One direction of a TCP connection. Messages arrive in order, a lost segment delays them, and a partition or an injected break closes the
/// connection.
struct Wire {
    net: SimNet,
    from: String,
    to: String,
    agent: String,
    /// The value of [`SimNet::connection_epoch`] when the connection was opened.
    connection_epoch: u64,
}

impl Wire {
    async fn forward<T>(self, mut out: mpsc::Receiver<T>, into: mpsc::Sender<T>) {
        while let Some(message) = out.recv().await {
            match self.net.delivery(&self.from, &self.to) {
                Delivery::Arrives(after) => sleep(after).await,
                Delivery::Lost => sleep(RETRANSMIT_DELAY).await,
                Delivery::Partitioned => return,
            }
            let is_open = self.net.connection_epoch(&self.agent) == self.connection_epoch;
            if !is_open || into.send(message).await.is_err() {
                return;
            }
        }
    }
}
