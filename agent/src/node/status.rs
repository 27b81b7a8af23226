//! Builds this machine's Node object and status (capacity, addresses, conditions, versions) from /proc, /etc and the file system.
//!
//! The server merges it with the labels, taints and `unschedulable` that others set.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs, UdpSocket};

use serde_json::{Value, json};
use types::conditions::{Condition, status_of};
use types::pod::FeatureSet;

use crate::resources::NodeResources;
use crate::resources::pressure::{Pressure, Pressures};
use crate::{CloudConfig, Timestamp, rfc3339};

/// What of a node does not change while the agent runs.
#[derive(Debug, Clone)]
pub struct Machine {
    pub name: String,
    pub ip: String,
    pub resources: NodeResources,
    /// A dual-stack node's IPv6 address.
    pub secondary_ip: Option<IpAddr>,
    pub pods: u32,
    /// The kubelet's port, or 0.
    pub port: u16,
    /// One of each IP family, separated by a comma.
    pub pod_cidr: String,
    pub runtime_version: String,
    /// Fields of the status that describe the runtime's features.
    pub runtime_features: Value,
    pub labels: Vec<(String, String)>,
    pub taints: Vec<Value>,
    pub external_ips: Vec<IpAddr>,
    pub wireguard_key: Option<String>,
    pub cloud: CloudConfig,
}

/// Whether the container runtime answers, and if not, what is wrong.
pub type Health = Result<(), String>;

impl Machine {
    pub fn look(name: &str, resources: NodeResources, node_ip: Option<IpAddr>, pods: u32) -> Self {
        Machine {
            name: name.to_owned(),
            ip: node_ip.unwrap_or(Ipv4Addr::LOCALHOST.into()).to_string(),
            resources,
            secondary_ip: None,
            port: 0,
            pods,
            pod_cidr: String::new(),
            runtime_version: String::new(),
            runtime_features: Value::Null,
            labels: Vec::new(),
            taints: Vec::new(),
            external_ips: Vec::new(),
            wireguard_key: None,
            cloud: CloudConfig::default(),
        }
    }

    /// `containerd`, `cri-o`.
    pub fn runtime_name(&self) -> &str {
        self.runtime_version.split("://").next().unwrap_or_default()
    }

    /// The whole object, as Hello carries it.
    pub fn object(&self, status: &Value) -> Value {
        let mut labels = json!({
            "kubernetes.io/hostname": self.name,
            "kubernetes.io/os": "linux",
            "kubernetes.io/arch": architecture(),
            // Deprecated, but the kubelet sets them and old manifests select by them.
            "beta.kubernetes.io/os": "linux",
            "beta.kubernetes.io/arch": architecture(),
        });
        for (key, value) in &self.labels {
            labels[key] = json!(value);
        }
        let mut object = json!({
            "apiVersion": "v1",
            "kind": "Node",
            "metadata": {"name": self.name, "labels": labels},
            "spec": {},
            "status": status,
        });
        if !self.pod_cidr.is_empty() {
            let cidrs = Vec::from_iter(self.pod_cidr.split(','));
            object["spec"] = json!({"podCIDR": cidrs[0], "podCIDRs": cidrs});
        }
        if !self.taints.is_empty() {
            object["spec"]["taints"] = json!(self.taints);
        }
        if let Some(key) = &self.wireguard_key {
            object["metadata"]["annotations"][types::WIREGUARD_KEY] = json!(key);
        }
        self.cloud.describe(&mut object);
        object
    }

    /// The status now. `before` is the one before: a condition that holds keeps its time.
    pub fn status(&self, health: &Health, now: Timestamp, before: &Value) -> Value {
        let [mut capacity, mut allocatable] = self.resources.for_status();
        capacity["pods"] = json!(self.pods.to_string());
        allocatable["pods"] = capacity["pods"].clone();
        let pressures = self.resources.pressures.borrow().clone();
        let disk_consumers = self.resources.disk_consumers.borrow().clone();
        let mut status = json!({
            "capacity": capacity,
            "allocatable": allocatable,
            "conditions": conditions(&pressures, &disk_consumers, health, now, before),
            "addresses": [
                {"type": "InternalIP", "address": self.ip},
                {"type": "Hostname", "address": self.name},
            ],
            "declaredFeatures": FeatureSet::declared_by_agent().names(),
            "daemonEndpoints": {"kubeletEndpoint": {"Port": self.port}},
            "nodeInfo": {
                "machineID": line("/etc/machine-id"),
                "systemUUID": line("/sys/class/dmi/id/product_uuid"),
                "bootID": line("/proc/sys/kernel/random/boot_id"),
                "kernelVersion": line("/proc/sys/kernel/osrelease"),
                "osImage": os_image(),
                "containerRuntimeVersion": self.runtime_version,
                "kubeletVersion": kubelet_version(),
                "kubeProxyVersion": "",
                "operatingSystem": "linux",
                "architecture": architecture(),
            },
        });
        for (field, value) in types::json::entries(&self.runtime_features) {
            status[field] = value.clone();
        }
        let others = self.secondary_ip.iter().map(|ip| ("InternalIP", ip));
        let others = others.chain(self.external_ips.iter().map(|ip| ("ExternalIP", ip)));
        types::json::ensure_list(&mut status["addresses"]).splice(
            1..1,
            others.map(|(kind, ip)| json!({"type": kind, "address": ip})),
        );
        self.cloud.trim(&mut status);
        status
    }
}

fn conditions(
    pressures: &Pressures,
    disk_consumers: &str,
    health: &Health,
    now: Timestamp,
    before: &Value,
) -> Vec<Value> {
    let (reason, message) = match health {
        Ok(()) => ("KubeletReady", "kubelet is posting ready status"),
        Err(message) => ("KubeletNotReady", message.as_str()),
    };
    let ready = Condition::new("Ready", status_of(health.is_ok()), reason, message);
    let extra = json!({"lastHeartbeatTime": rfc3339(now)});
    let pressure = Pressure::ALL.map(|one| {
        let holds = pressures.contains(&one);
        let mut condition = one.condition(holds);
        if holds && one == Pressure::Disk && !disk_consumers.is_empty() {
            condition.message = format!("{}; {disk_consumers}", condition.message);
        }
        condition
    });
    let all = pressure.into_iter().chain([ready]);
    all.map(|one| one.after(before, &extra, rfc3339(now)))
        .collect()
}

/// The status without the times that pass by themselves: it differs when there is something to report.
pub fn without_heartbeat(status: &Value) -> Value {
    let mut status = status.clone();
    for condition in status["conditions"].as_array_mut().into_iter().flatten() {
        condition["lastHeartbeatTime"] = Value::Null;
    }
    status
}

fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn line(path: &str) -> String {
    fs::read_to_string(path)
        .unwrap_or_default()
        .trim()
        .to_owned()
}

fn os_image() -> String {
    let text = fs::read_to_string("/etc/os-release").unwrap_or_default();
    let name = text
        .lines()
        .find_map(|line| line.strip_prefix("PRETTY_NAME="));
    name.unwrap_or("Linux").trim_matches('"').to_owned()
}

/// This machine's address on its default route, or else on the route to one of `servers`, which are URLs. Nothing is sent to them.
pub fn own_address(servers: &[String]) -> Option<IpAddr> {
    let towards = |host: &str| {
        let peer = (host, 9).to_socket_addrs().ok()?.next()?;
        let socket = UdpSocket::bind(if peer.is_ipv4() {
            "0.0.0.0:0"
        } else {
            "[::]:0"
        })
        .ok()?;
        socket
            .connect(peer)
            .and_then(|()| socket.local_addr())
            .ok()
            .map(|own| own.ip())
    };
    let towards_server = |url: &String| {
        towards(
            url.parse::<http::Uri>()
                .ok()?
                .host()?
                .trim_matches(['[', ']']),
        )
    };
    // TEST-NET-1 (RFC 5737) has no route of its own.
    towards("192.0.2.1").or_else(|| servers.iter().find_map(towards_server))
}

/// The release of Kubernetes that the API reports, and this program's. A restore knows Reckon's nodes by `-reckon-`.
pub(crate) fn kubelet_version() -> String {
    format!(
        "v{}-reckon-{}",
        types::KUBERNETES_VERSION,
        env!("CARGO_PKG_VERSION")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_disk_pressure_names_what_fills_the_disk() {
        let both = Pressures::from([Pressure::Memory, Pressure::Disk]);
        for (pressures, consumers, expected) in [
            (&both, "largest", "kubelet has disk pressure; largest"),
            (&both, "", "kubelet has disk pressure"),
            (&Pressures::new(), "largest", "kubelet has no disk pressure"),
        ] {
            let now = Timestamp::UNIX_EPOCH;
            let all = conditions(pressures, consumers, &Ok(()), now, &Value::Null);

            assert_eq!(all[1]["message"], expected);
            assert!(!all[0].to_string().contains("largest"), "{}", all[0]);
        }
    }

    #[test]
    fn a_node_describes_its_machine() {
        let dir = tempfile::tempdir().unwrap();
        let resources = NodeResources::open(
            &Default::default(),
            Default::default(),
            "/unused",
            dir.path(),
        );
        let machine = Machine::look("n1", resources.unwrap(), None, 110);
        let early = Timestamp::UNIX_EPOCH;
        let status = machine.status(&Ok(()), early, &Value::Null);
        let offered: types::resources::Resources =
            serde_json::from_value(status["allocatable"].clone()).unwrap();
        for name in ["cpu", "memory", "ephemeral-storage", "pods"] {
            assert!(offered.get(name) > 0, "{name}: {status}");
        }
        let node = machine.object(&status);
        let features = types::pod::NodeDescription::of(&node).features();
        assert!(features.applies_all_fields(), "{features}");
        assert!(features.contains(types::pod::Feature::MemoryVolumeResize));
        let ready = |status: &Value| {
            let ready = status["conditions"]
                .as_array()
                .unwrap()
                .iter()
                .find(|held| held["type"] == "Ready")
                .unwrap()
                .clone();
            (
                ready["status"].as_str().unwrap().to_owned(),
                ready["lastTransitionTime"].as_str().unwrap().to_owned(),
            )
        };
        assert_eq!(
            ready(&status),
            ("True".into(), "1970-01-01T00:00:00Z".into())
        );
        let later = early + chrono::TimeDelta::seconds(60);
        let same = machine.status(&Ok(()), later, &status);
        assert_eq!(ready(&same).1, "1970-01-01T00:00:00Z");
        assert_eq!(without_heartbeat(&same), without_heartbeat(&status));
        let broken = machine.status(&Err("no runtime".into()), later, &status);
        assert_eq!(
            ready(&broken),
            ("False".into(), "1970-01-01T00:01:00Z".into())
        );
        assert_eq!(
            machine.object(&status)["metadata"]["labels"]["kubernetes.io/hostname"],
            "n1"
        );
    }
}
