//! Calls the CNI plugin `portmap` for a running sandbox, as the runtime did for the new one.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use agent_network::family::Family;
use agent_protocol::cri::PortMapping;
use ipnet::IpNet;
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use super::{VERSION, iptables};

const CALL_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Portmap {
    pub bin_dir: PathBuf,
    pub network: String,
}

pub struct Mapping<'a> {
    pub sandbox: &'a str,
    pub ips: &'a [String],
    pub ports: Vec<PortMapping>,
}

impl Mapping<'_> {
    fn addresses(&self) -> Vec<IpAddr> {
        self.ips.iter().filter_map(|ip| ip.parse().ok()).collect()
    }
}

/// The NAT table of each family, read when it is first needed.
#[derive(Default)]
pub struct Rules(BTreeMap<&'static str, String>);

impl Rules {
    /// Also true if the table cannot be read.
    pub async fn cover(&mut self, mapping: &Mapping<'_>) -> bool {
        for family in mapping.addresses().into_iter().map(Family::of) {
            if !self.0.contains_key(family.name()) {
                let listed =
                    tokio::task::spawn_blocking(move || iptables::list(family, "nat")).await;
                self.0.insert(family.name(), listed.unwrap_or_default());
            }
            let rules = &self.0[family.name()];
            if !(rules.is_empty()
                || rules.contains(mapping.sandbox) && rules.contains("-j CNI-HOSTPORT-DNAT"))
            {
                return false;
            }
        }
        true
    }
}

impl Portmap {
    pub async fn call(&self, verb: &str, mapping: &Mapping<'_>) -> io::Result<()> {
        let ports = mapping.ports.iter().map(|it| {
            let protocol = it.protocol().as_str_name().to_lowercase();
            json!({"hostPort": it.host_port, "containerPort": it.container_port, "protocol": protocol, "hostIP": it.host_ip})
        });
        let ips = mapping.addresses().into_iter().map(|ip| json!({"version": if ip.is_ipv4() { "4" } else { "6" }, "address": IpNet::from(ip)}));
        let config = json!({
            "cniVersion": VERSION, "name": self.network, "type": "portmap",
            "runtimeConfig": {"portMappings": Vec::from_iter(ports)},
            "prevResult": {"cniVersion": VERSION, "ips": Vec::from_iter(ips)},
        });
        let mut command = Command::new(self.bin_dir.join("portmap"));
        // The plugin needs the name of a network namespace, but never enters it.
        command.envs([
            ("CNI_COMMAND", verb),
            ("CNI_CONTAINERID", mapping.sandbox),
            ("CNI_NETNS", "unused"),
            ("CNI_IFNAME", "eth0"),
        ]);
        command
            .env("CNI_PATH", &self.bin_dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true);
        let mut child = command.spawn()?;
        if let Some(mut input) = child.stdin.take() {
            input.write_all(config.to_string().as_bytes()).await?;
        }
        let output = tokio::time::timeout(CALL_TIMEOUT, child.wait_with_output()).await??;
        if output.status.success() {
            Ok(())
        } else {
            Err(io::Error::other(
                String::from_utf8_lossy(&output.stdout).into_owned(),
            ))
        }
    }
}
