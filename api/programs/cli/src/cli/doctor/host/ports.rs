//! The ports of a server and of an agent, and whether they are free.

use std::fmt;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

use crate::cli::doctor::report::{Check, Row};
use crate::installation::{Part, Role};
use crate::up::ports::holder;

/// No program binds this address, so only a wildcard socket, which would also take the pod bridge's address, conflicts with it.
const UNUSED_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 83, 0, 1);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Source {
    Machines,
    Pods,
}

pub struct Port {
    /// `tcp` or `udp`.
    pub protocol: &'static str,
    pub address: SocketAddr,
    pub purpose: &'static str,
    pub from: Source,
    /// Otherwise the cluster works without it.
    pub is_essential: bool,
    /// What avoids the port.
    alternative: &'static str,
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (protocol, number) = (self.protocol.to_uppercase(), self.address.port());
        write!(f, "{protocol} {number} ({})", self.purpose)
    }
}

/// `listen` is a server's address.
pub fn wanted(part: &Part, listen: SocketAddr) -> Vec<Port> {
    let port = |protocol, number: u16, purpose, alternative| Port {
        protocol,
        address: (Ipv4Addr::UNSPECIFIED, number).into(),
        purpose,
        from: Source::Machines,
        is_essential: true,
        alternative,
    };
    if part.role == Role::Server {
        return vec![Port {
            address: listen,
            ..port("tcp", 0, "API", "give the server another --listen")
        }];
    }
    let optional = |key: &str, default, purpose, alternative| {
        let number = part.setting(key).and_then(|text| text.parse().ok());
        Port {
            is_essential: false,
            ..port("tcp", number.unwrap_or(default), purpose, alternative)
        }
    };
    let mut ports = vec![
        optional("port", 10_250, "metrics", "give the agent another --port"),
        optional(
            "proxy-health-port",
            10_256,
            "proxy health",
            "give the agent another --proxy-health-port",
        ),
    ];
    if let Some(tunnel) = tunnel(part) {
        ports.push(port("udp", 8_472, tunnel, "use another --pod-network"));
    }
    if part.setting("cluster-dns").is_none() {
        let alternative = "make it listen on single addresses, not on all";
        ports.extend(["udp", "tcp"].map(|protocol| Port {
            address: (UNUSED_ADDRESS, 53).into(),
            from: Source::Pods,
            ..port(protocol, 0, "DNS for pods", alternative)
        }));
    }
    ports.retain(|port| port.address.port() != 0);
    ports
}

/// The protocol between the nodes.
pub fn tunnel(part: &Part) -> Option<&'static str> {
    let mode = part.setting("pod-network");
    ["VXLAN", "WireGuard"].into_iter().find(|name| {
        mode.as_ref()
            .is_none_or(|mode| mode.eq_ignore_ascii_case(name))
    })
}

pub fn check(part: &Part, ports: &[Port]) -> Vec<Row> {
    let (role, directory) = (part.role, part.data_dir.display());
    let mut rows = Vec::new();
    if part.is_installed {
        if let Some(process) = part.process() {
            return vec![Check::Health.ok(format!("the {role} is running: {process}"))];
        }
        rows.push(if nix::unistd::geteuid().is_root() {
            Check::Health.finding(
                format!("the {role} with the data directory {directory} is not running"),
                format!(
                    "read 'journalctl -u reckon-{role}', then run 'systemctl start reckon-{role}'"
                ),
            )
        } else {
            let why = format!("only root can see whether the {role} is running");
            return vec![Check::Health.skipped(&why), Check::Ports.skipped(why)];
        });
    }
    // The VXLAN device of a stopped agent stays, and has its port.
    let is_own = |port: &&Port| part.is_installed && Some(port.purpose) == tunnel(part);
    let (mut free, before) = (Vec::new(), rows.len());
    for port in ports.iter().filter(|port| !is_own(port)) {
        match conflict(port) {
            Some(row) => rows.push(row),
            None => free.push(port.to_string()),
        }
    }
    if !free.is_empty() && rows.len() == before {
        rows.push(Check::Ports.ok(format!("free: {}", free.join(", "))));
    }
    rows
}

fn conflict(port: &Port) -> Option<Row> {
    let error = match port.protocol {
        "tcp" => TcpListener::bind(port.address).err(),
        _ => UdpSocket::bind(port.address).err(),
    }?;
    Some(match error.kind() {
        ErrorKind::AddrInUse => {
            let by = holder(port.protocol, port.address.port());
            let by = by.map(|process| format!(" by {process}"));
            let message = format!("{port} is in use{}", by.unwrap_or_default());
            let remedy = format!("stop that program, or {}", port.alternative);
            if port.is_essential {
                Check::Ports.finding(message, remedy)
            } else {
                Check::Ports.note(message, remedy)
            }
        }
        ErrorKind::AddrNotAvailable => Check::Ports.finding(
            format!("this machine has no address {}", port.address.ip()),
            port.alternative,
        ),
        _ => Check::Ports.skipped(format!("failed to bind {port}: {error}")),
    })
}
