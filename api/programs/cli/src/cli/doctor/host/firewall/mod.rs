//! Whether the host's firewall admits the ports of a server or an agent. It reads the rules of nftables and iptables, and sends nothing.

mod iptables;
mod nftables;
mod rules;
mod saved;
#[cfg(test)]
mod tests;

use std::io::{self, ErrorKind};
use std::net::IpAddr;

use serde_json::{Value, json};
use types::json::items;

use super::ports::{Port, Source};
use crate::cli::doctor::program;
use crate::cli::doctor::report::{Check, Row};
use crate::installation::Installation;
use rules::{Decision, Packet};

/// Stands for the pod bridge, whose name differs on each node.
const POD_BRIDGE: &str = "reckon00000000";

pub struct Firewall {
    /// As `nft --json list ruleset` prints it, without the agents' tables.
    nftables: io::Result<Value>,
    has_agent_tables: bool,
    /// The output of `iptables -S` and of `ip6tables -S`.
    iptables: [io::Result<String>; 2],
}

impl Firewall {
    pub async fn read() -> Self {
        let tables = program::output("nft", &["list", "tables"]).await;
        let has_agent_tables = tables
            .as_ref()
            .is_ok_and(|tables| saved::declared_tables(tables).any(saved::is_agents));
        let nftables = match tables {
            Ok(tables) => read_other_tables(&tables).await,
            Err(error) => Err(error),
        };

        let mut iptables = [Ok(String::new()), Ok(String::new())];
        for (rules, name) in iptables.iter_mut().zip(["iptables", "ip6tables"]) {
            *rules = program::output(name, &["-w", "5", "-S"]).await;
        }
        Self {
            nftables,
            has_agent_tables,
            iptables,
        }
    }

    /// `own` is the address at which other machines reach this one.
    pub fn check(&self, own: Option<IpAddr>, ports: &[Port]) -> Vec<Row> {
        let Some((address, interface)) = own.and_then(|own| Some((own, interface_of(own)?))) else {
            let why = "failed to find the interface on which other machines reach this one";
            return vec![Check::Firewall.skipped(why)];
        };
        let (mut rows, mut admitted) = (Vec::new(), Vec::new());
        for port in ports {
            let is_local = port.from == Source::Pods;
            let packet = Packet {
                protocol: port.protocol,
                port: port.address.port(),
                interface: if is_local { POD_BRIDGE } else { &interface },
                is_ipv6: address.is_ipv6(),
                destination: (!is_local).then_some(address),
            };
            match self.decide(&packet) {
                Ok(Decision::Accepted) => admitted.push(port.to_string()),
                Ok(Decision::Dropped(by)) => rows.push(dropped(port, &interface, &by)),
                Ok(Decision::Depends(by)) => rows.push(Check::Firewall.note(
                    format!("{port} may be blocked by {by}, depending on the source or on a match that this check cannot evaluate"),
                    "check that the rules admit all machines and pods of the cluster",
                )),
                Err(why) => return vec![Check::Firewall.skipped(why)],
            }
        }
        if !admitted.is_empty() {
            let admitted = admitted.join(", ");
            rows.push(Check::Firewall.ok(format!("the host's rules admit {admitted}")));
        }
        rows
    }

    /// Whether a saved ruleset has an agent's tables.
    pub fn check_saved(&self, installation: &Installation) -> Vec<Row> {
        saved::check(installation, self.has_agent_tables)
    }

    /// A drop is certain even if some rules are unreadable, and an acceptance is not.
    fn decide(&self, packet: &Packet) -> Result<Decision, String> {
        let iptables = &self.iptables[usize::from(packet.is_ipv6)];
        let mut tables = Vec::new();
        if let Ok(ruleset) = &self.nftables {
            tables.extend(nftables::tables(ruleset, packet, iptables.is_ok()));
        }
        if let Ok(text) = iptables {
            tables.push(iptables::table(text, packet));
        }
        // nft also lists the rules of the usual iptables, but not the other way round.
        let unread = iptables.as_ref().err();
        let unread = unread.filter(|error| error.kind() != ErrorKind::NotFound);
        match (
            rules::decide(&tables),
            self.nftables.as_ref().err().or(unread),
        ) {
            (Decision::Accepted, Some(error)) => Err(error.to_string()),
            (decision, _) => Ok(decision),
        }
    }
}

/// `tables` is the output of `nft list tables`. They are read one by one, because nft 1.0.6 may print no JSON at all for a ruleset
/// that has the guard of the NetworkPolicies.
async fn read_other_tables(tables: &str) -> io::Result<Value> {
    let mut objects = Vec::new();
    for line in tables.lines() {
        let ["table", family, name] = Vec::from_iter(line.split_whitespace())[..] else {
            continue;
        };
        if saved::is_agents(name) {
            continue;
        }

        let json = program::output("nft", &["--json", "list", "table", family, name]).await?;
        let table: Value = serde_json::from_str(&json)?;
        objects.extend_from_slice(items(&table["nftables"]));
    }
    Ok(json!({"nftables": objects}))
}

fn dropped(port: &Port, interface: &str, by: &str) -> Row {
    let (protocol, number) = (port.protocol, port.address.port());
    let (interface, remedy) = match port.from {
        Source::Machines => (
            interface,
            format!(
                "add a rule that admits it from the other machines; with ufw, 'ufw allow from NETWORK to any port {number} proto {protocol}'"
            ),
        ),
        Source::Pods => (
            "the pod bridge",
            format!(
                "add a rule that admits it from the pods' addresses; with ufw, 'ufw allow from {} to any port 53'",
                settings::ranges::PODS
            ),
        ),
    };
    let message = format!("{port} on {interface} is blocked by {by}");
    if port.is_essential {
        Check::Firewall.finding(message, remedy)
    } else {
        Check::Firewall.note(message, remedy)
    }
}

fn interface_of(own: IpAddr) -> Option<String> {
    if own.is_loopback() {
        return Some("lo".to_owned());
    }
    let mut interfaces = nix::ifaddrs::getifaddrs().ok()?;
    let found = interfaces.find(|interface| {
        interface.address.is_some_and(|address| {
            address.as_sockaddr_in().is_some_and(|it| own == it.ip())
                || address.as_sockaddr_in6().is_some_and(|it| own == it.ip())
        })
    });
    // An address may have a label such as eth0:1, which no rule sees.
    found?.interface_name.split(':').next().map(str::to_owned)
}
