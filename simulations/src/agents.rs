//! Simulated nodes: the agent crate's own simulated node and session code, connected to the servers through the fake network.

use crate::cluster::Frontends;
use crate::fakes::{Delivery, EPOCH_MS, SimNet};
use agent::proto::{AgentMessage, ServerMessage};
use agent::{
    Connection, DialError, Dialer, SimulatedConfig, Timestamp, WallClock, run_simulated_node,
};
use async_trait::async_trait;
use futures::StreamExt;
use nodes::AgentIdentity;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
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

/// Starts a node. Aborting the returned task kills it.
pub fn start(
    index: u32,
    seed: u64,
    servers: Vec<String>,
    net: SimNet,
    frontends: Frontends,
    started: Instant,
) -> tokio::task::JoinHandle<()> {
    let config = SimulatedConfig {
        count: index,
        prefix: PREFIX.to_owned(),
        servers,
        start_delay: Duration::from_millis(400),
        stop_delay: Duration::from_millis(300),
        cpu: NODE_CPU.to_owned(),
        memory: "8Gi".to_owned(),
        pods: NODE_PODS,
        seed,
    };
    let dialer = Arc::new(SimDialer {
        name: name(index),
        net,
        frontends,
    });
    let wall_clock: WallClock = Arc::new(move || {
        let ms = EPOCH_MS + started.elapsed().as_millis() as i64;
        Timestamp::from_timestamp_millis(ms).unwrap_or_default()
    });
    tokio::spawn(run_simulated_node(config, index, dialer, wall_clock))
}

struct SimDialer {
    name: String,
    net: SimNet,
    frontends: Frontends,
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
        self.frontends.spawn(server, async move {
            hub.serve(identity, ReceiverStream::new(inbound), outbound)
                .await;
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
