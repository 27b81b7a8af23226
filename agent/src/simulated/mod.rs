//! Simulated nodes, for scale tests, demonstrations and the deterministic simulation. Each registers, holds a real session and reports
//! its pods as running, without running anything or touching the machine.
//!
//! A node costs two tasks and a few kilobytes. Timers are tokio's; the wall clock and the seed are arguments.

mod exit;
mod stand_in;
mod usage;

pub use stand_in::run_stand_ins;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use types::conditions::{self, Condition};
use types::simulated_pod::{self, SimulatedRun};

use crate::proto;
use crate::session::dial::Dialer;
use crate::session::jitter::Jitter;
use crate::session::link::{self, DescribeNode, LinkConfig};
use crate::session::outbox::Outbox;
use crate::session::{Command, Seen, StreamCommand};
use crate::{CloudConfig, Timestamp, WallClock, rfc3339};

/// Commands that wait for a simulated node. Past it its link, and so its server, waits.
const COMMAND_QUEUE: usize = 32;
/// Simulated nodes have addresses in 100.64.0.0/10 (RFC 6598), a /24 each.
const MAX_NODES: u32 = 1 << 14;

#[derive(Debug, Clone)]
pub struct SimulatedConfig {
    pub count: u32,
    /// Node n is called `<prefix>-<n>`, from 1.
    pub prefix: String,
    /// URLs, tried in turn.
    pub servers: Vec<String>,
    /// From a pod's arrival to its containers running.
    pub start_delay: Duration,
    /// From a deletion to the pod being gone, at most its grace period.
    pub stop_delay: Duration,
    pub cpu: String,
    pub memory: String,
    pub pods: u32,
    pub seed: u64,
}

impl Default for SimulatedConfig {
    fn default() -> Self {
        SimulatedConfig {
            count: 1,
            prefix: "simulated".to_owned(),
            servers: Vec::new(),
            start_delay: Duration::from_millis(500),
            stop_delay: Duration::from_millis(500),
            cpu: "32".to_owned(),
            memory: "128Gi".to_owned(),
            pods: 110,
            seed: 0,
        }
    }
}

/// Runs all the nodes until the future is dropped. A node that is dropped comes back with nothing, as one whose machine was lost.
pub async fn run_simulated(
    config: SimulatedConfig,
    cloud: CloudConfig,
    dialer: Arc<dyn Dialer>,
    wall_clock: WallClock,
) {
    assert!(
        config.count <= MAX_NODES,
        "at most {MAX_NODES} nodes can be simulated, not {}",
        config.count
    );
    let mut nodes = tokio::task::JoinSet::new();
    for index in 1..=config.count {
        nodes.spawn(tasks::finite(
            "simulated-node",
            run_numbered(
                config.clone(),
                cloud.clone(),
                index,
                Outbox::default(),
                dialer.clone(),
                wall_clock.clone(),
            ),
        ));
    }
    while nodes.join_next().await.is_some() {}
}

/// One node without a cloud provider, number `index` from 1, until the future is dropped. `outbox` gets its reports.
pub async fn run_simulated_node(
    config: SimulatedConfig,
    index: u32,
    outbox: Outbox,
    dialer: Arc<dyn Dialer>,
    wall_clock: WallClock,
) {
    run_numbered(
        config,
        CloudConfig::default(),
        index,
        outbox,
        dialer,
        wall_clock,
    )
    .await;
}

async fn run_numbered(
    config: SimulatedConfig,
    cloud: CloudConfig,
    index: u32,
    outbox: Outbox,
    dialer: Arc<dyn Dialer>,
    wall_clock: WallClock,
) {
    let name = format!("{}-{index}", config.prefix);
    let (node, clock) = (node_object(&config, index, &name), wall_clock.clone());
    let identity = Identity {
        name,
        host_ip: address(index, 1).to_string(),
        pod_network: address(index, 0),
        describe: Arc::new(move || {
            let mut node = with_conditions(&node, clock());
            cloud.describe(&mut node);
            node
        }),
        is_stand_in: false,
    };
    run_node(config, identity, outbox, dialer, wall_clock).await;
}

/// What distinguishes one simulated node from another.
struct Identity {
    name: String,
    host_ip: String,
    /// The first address of the /24 that its pods' addresses come from.
    pod_network: Ipv4Addr,
    describe: DescribeNode,
    is_stand_in: bool,
}

async fn run_node(
    config: SimulatedConfig,
    identity: Identity,
    outbox: Outbox,
    dialer: Arc<dyn Dialer>,
    wall_clock: WallClock,
) {
    let name = identity.name;
    let (commands, received) = mpsc::channel(COMMAND_QUEUE);
    // Nothing is ever streamed from a simulated node: opened streams are answered at once through this.
    let (streams, outgoing) = mpsc::channel(link::STREAM_QUEUE);
    let link = link::keep(
        LinkConfig {
            node_name: name.clone(),
            simulated: true,
            servers: config.servers.clone(),
            seen: Seen::default(),
            jitter: Jitter::of(config.seed, &name),
            objects: None,
        },
        dialer,
        outbox.clone(),
        commands,
        outgoing,
        identity.describe,
        Arc::new(|_| {}),
    );
    let node = SimulatedNode {
        host_ip: identity.host_ip,
        pod_network: identity.pod_network,
        is_stand_in: identity.is_stand_in,
        outbox,
        wall_clock,
        streams,
        pods: BTreeMap::new(),
        due: BTreeSet::new(),
        last_address: 1,
        config,
    };
    tokio::select! {
        () = link => {}
        () = node.run(received) => {}
    }
}

/// 100.64.0.0/10: the node's /24, and the host in it.
fn address(index: u32, host: u32) -> Ipv4Addr {
    Ipv4Addr::from((u32::from(Ipv4Addr::new(100, 64, 0, 0))) + ((index % MAX_NODES) << 8) + host)
}

fn node_object(config: &SimulatedConfig, index: u32, name: &str) -> Value {
    let resources = json!({
        "cpu": config.cpu, "memory": config.memory, "ephemeral-storage": "100Gi", "pods": config.pods.to_string(),
    });
    json!({
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {
            "name": name,
            "labels": {
                "kubernetes.io/hostname": name,
                "kubernetes.io/os": "linux",
                "kubernetes.io/arch": "amd64",
                "beta.kubernetes.io/os": "linux",
                "beta.kubernetes.io/arch": "amd64",
                "reckon.dev/simulated": "true",
            },
        },
        "spec": {"podCIDR": format!("{}/24", address(index, 0)), "podCIDRs": [format!("{}/24", address(index, 0))]},
        "status": {
            "capacity": resources,
            "allocatable": resources,
            "addresses": [
                {"type": "InternalIP", "address": address(index, 1).to_string()},
                {"type": "Hostname", "address": name},
            ],
            "nodeInfo": {
                "machineID": "", "systemUUID": "", "bootID": "", "kernelVersion": "simulated",
                "osImage": "simulated", "containerRuntimeVersion": "simulated://1",
                "kubeletVersion": crate::node::status::kubelet_version(),
                "kubeProxyVersion": "", "operatingSystem": "linux", "architecture": "amd64",
            },
            "daemonEndpoints": {"kubeletEndpoint": {"Port": 0}},
        },
    })
}

fn with_conditions(node: &Value, now: Timestamp) -> Value {
    let now = rfc3339(now);
    let condition = |kind, status, reason, message: &str| {
        let extra = json!({"lastHeartbeatTime": now});
        Condition::new(kind, status, reason, message).after(&Value::Null, &extra, &now)
    };
    let mut node = node.clone();
    node["status"]["conditions"] = json!([
        condition(
            "MemoryPressure",
            "False",
            "KubeletHasSufficientMemory",
            "simulated"
        ),
        condition(
            "DiskPressure",
            "False",
            "KubeletHasNoDiskPressure",
            "simulated"
        ),
        condition(
            "PIDPressure",
            "False",
            "KubeletHasSufficientPID",
            "simulated"
        ),
        condition("Ready", "True", "KubeletReady", "simulated"),
    ]);
    node
}

struct SimulatedNode {
    config: SimulatedConfig,
    host_ip: String,
    pod_network: Ipv4Addr,
    is_stand_in: bool,
    outbox: Outbox,
    wall_clock: WallClock,
    streams: mpsc::Sender<proto::StreamData>,
    pods: BTreeMap<String, SimulatedPod>,
    /// When to look at which pod again.
    due: BTreeSet<(Instant, String)>,
    last_address: u32,
}

struct SimulatedPod {
    /// Decoded, it would take ten times the memory.
    json: Box<str>,
    usage: Option<proto::PodUsage>,
    revision: u64,
    ip: String,
    arrived: Timestamp,
    started: Option<Timestamp>,
    exited: Option<Timestamp>,
    gone: bool,
}

impl SimulatedPod {
    fn object(&self) -> Value {
        serde_json::from_str(&self.json).expect("the session has decoded this pod before")
    }
}

impl SimulatedNode {
    async fn run(mut self, mut commands: mpsc::Receiver<Command>) {
        let (outbox, mut usage_due) = (self.outbox.clone(), Instant::now());
        loop {
            let next = self.due.first().map(|(at, _)| *at);
            tokio::select! {
                biased;
                command = commands.recv() => match command {
                    Some(command) => self.handle(command),
                    None => return,
                },
                () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {
                    if let Some((_, uid)) = self.due.pop_first() {
                        self.proceed(&uid);
                    }
                }
                period = async {
                    sleep_until(usage_due).await;
                    outbox.usage_period().await
                } => {
                    outbox.usage(self.usage(period.as_millis() as u32));
                    usage_due = Instant::now() + period;
                }
            }
        }
    }

    fn handle(&mut self, command: Command) {
        match command {
            Command::Assign { pod, revision } => self.assign(pod, revision),
            Command::Remove { uid, .. } => self.forget(&uid),
            Command::Complete { uids } => {
                let unnamed: Vec<String> = self
                    .pods
                    .keys()
                    .filter(|uid| !uids.contains(*uid))
                    .cloned()
                    .collect();
                for uid in unnamed {
                    self.forget(&uid);
                }
                self.outbox.keep_only(&uids);
            }
            Command::Stream(StreamCommand::Open { id, .. } | StreamCommand::Tunnel { id, .. }) => {
                // When the queue is full the server's deadline answers for us.
                let _ = self.streams.try_send(proto::StreamData {
                    id,
                    end: true,
                    error: Some("a simulated node keeps no logs and runs no containers".to_owned()),
                    error_code: 501,
                    ..Default::default()
                });
            }
            // It keeps no data, so it has nothing to check.
            Command::Volume(order) if order.action() == proto::VolumeAction::Check => {}
            Command::Volume(order) => self.outbox.volume_report(proto::VolumeReport {
                order: Some(order),
                ..Default::default()
            }),
            Command::Welcomed { .. }
            | Command::Object { .. }
            | Command::Stream(_)
            | Command::Hold(_)
            | Command::StatusRejected { .. } => {}
        }
    }

    fn assign(&mut self, object: Value, revision: u64) {
        let Some(uid) = object["metadata"]["uid"].as_str().map(str::to_owned) else {
            return;
        };
        let deleted = !object["metadata"]["deletionTimestamp"].is_null();
        let grace = object["metadata"]["deletionGracePeriodSeconds"]
            .as_u64()
            .unwrap_or(0);
        let (json, usage) = (
            object.to_string().into(),
            usage::of_pod(&object, self.is_stand_in),
        );
        let fresh = !self.pods.contains_key(&uid);
        let (now, wall) = (Instant::now(), (self.wall_clock)());
        if fresh {
            let has_ended = matches!(
                object["status"]["phase"].as_str(),
                Some("Succeeded" | "Failed")
            );
            let keeps_status =
                has_ended || (self.is_stand_in && simulated_pod::keeps_status(&object));
            let ip = match (self.is_stand_in, object["status"]["podIP"].as_str()) {
                (false, _) => self.address_for(&object),
                // It gets one when it starts. The addresses of the other pods are known by then.
                (true, had) => had.unwrap_or_default().to_owned(),
            };
            let status = &object["status"];
            // A node that came back: what it had reported running still is.
            let has_started = keeps_status || status["phase"] == "Running";
            let started = has_started.then(|| ready_since(status).unwrap_or(wall));
            let pod = SimulatedPod {
                json,
                usage,
                revision,
                ip,
                arrived: wall,
                started,
                exited: None,
                gone: false,
            };
            self.pods.insert(uid.clone(), pod);
            if !keeps_status {
                self.due
                    .insert((now + self.config.start_delay, uid.clone()));
                self.report(&uid, &object);
            }
        } else if let Some(pod) = self.pods.get_mut(&uid) {
            (pod.json, pod.usage) = (json, usage);
            pod.revision = revision;
        }
        if deleted {
            let wait = self.config.stop_delay.min(Duration::from_secs(grace));
            self.due.insert((now + wait, uid));
        }
    }

    fn address_for(&mut self, object: &Value) -> String {
        if object["spec"]["hostNetwork"] == true {
            return self.host_ip.clone();
        }
        if let Some(had) = object["status"]["podIP"].as_str() {
            return had.to_owned();
        }
        let used: BTreeSet<&str> = self.pods.values().map(|pod| pod.ip.as_str()).collect();
        // 253 addresses, and at most `config.pods` pods in the scheduler's eyes: past all of them one is shared.
        for _ in 0..253 {
            self.last_address = if self.last_address >= 254 {
                2
            } else {
                self.last_address + 1
            };
            let candidate = self.last_pod_address();
            if !used.contains(candidate.as_str()) {
                return candidate;
            }
        }
        self.last_pod_address()
    }

    fn last_pod_address(&self) -> String {
        Ipv4Addr::from(u32::from(self.pod_network) | self.last_address).to_string()
    }

    fn proceed(&mut self, uid: &str) {
        let now = (self.wall_clock)();
        let Some(pod) = self.pods.get_mut(uid) else {
            return;
        };
        if pod.gone {
            return;
        }
        let object = pod.object();
        if !object["metadata"]["deletionTimestamp"].is_null() {
            pod.gone = true;
            let (namespace, name) = names(&object);
            self.outbox.pod_gone(proto::PodGone {
                namespace,
                name,
                uid: uid.to_owned(),
                status: Vec::new(),
            });
        } else if pod.started.is_none() {
            pod.started = Some(now);
            if let Some(run_time) = exit::run_time(&object) {
                self.due.insert((Instant::now() + run_time, uid.to_owned()));
            }
            if pod.ip.is_empty() {
                let ip = self.address_for(&object);
                self.pods
                    .entry(uid.to_owned())
                    .and_modify(|pod| pod.ip = ip);
            }
            self.report(uid, &object);
        } else if pod.exited.is_none() && exit::run_time(&object).is_some() {
            pod.exited = Some(now);
            self.report(uid, &object);
        }
    }

    fn report(&self, uid: &str, object: &Value) {
        let Some(pod) = self.pods.get(uid) else {
            return;
        };
        let (namespace, name) = names(object);
        self.outbox.pod_status(proto::PodStatus {
            namespace,
            name,
            uid: uid.to_owned(),
            status: status(pod, object, &self.host_ip).to_string().into_bytes(),
            base_revision: pod.revision,
        });
    }

    fn forget(&mut self, uid: &str) {
        self.pods.remove(uid);
        self.due.retain(|(_, other)| other != uid);
        self.outbox.forget(uid);
    }
}

/// With this as its start, a pod's status is the one that is stored, so an agent's restart writes none.
fn ready_since(status: &Value) -> Option<Timestamp> {
    let ready = conditions::find(status, "Ready").filter(|ready| ready["status"] == "True")?;
    ready["lastTransitionTime"].as_str()?.parse().ok()
}

fn names(object: &Value) -> (String, String) {
    let text = |field: &str| {
        object["metadata"][field]
            .as_str()
            .unwrap_or_default()
            .to_owned()
    };
    (text("namespace"), text("name"))
}

fn status(pod: &SimulatedPod, object: &Value, host_ip: &str) -> Value {
    let (arrived, started) = (rfc3339(pod.arrived), pod.started.map(rfc3339));
    let mut status = SimulatedRun {
        object,
        host_ip,
        ip: &pod.ip,
        arrived: &arrived,
        started: started.as_deref(),
    }
    .status();
    if let Some(exited) = pod.exited {
        exit::end(object, &mut status, &rfc3339(exited));
    }
    status
}

#[cfg(test)]
mod tests;
