//! The command lines of the members, and the certificates and directories that they need.

use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use agent::resources::config::{EVICTION_HARD_VARIABLE, SHARED_MACHINE_EVICTION_HARD};
use anyhow::{Context, Result};
use nix::sys::signal::Signal;
use server::config::SettingsSource;

use super::directory::{ClusterLayout, Directory};
use super::member::{Role, Spec};
use super::{Request, SIMULATED_PREFIX};
use crate::files;
use crate::pki::{Pair, Pki};

pub fn server_name(number: u32) -> String {
    format!("server-{number}")
}

pub fn agent_name(number: u32) -> String {
    format!("agent-{number}")
}

/// `host:port` under which the others know a server.
pub fn address(number: u32, recorded: &ClusterLayout) -> String {
    let host = if recorded.host.contains(':') {
        format!("[{}]", recorded.host)
    } else {
        recorded.host.clone()
    };
    format!("{host}:{}", port(number, recorded))
}

/// Name and URL of each member.
pub fn urls(recorded: &ClusterLayout) -> Vec<(String, String)> {
    recorded
        .members()
        .map(|number| {
            let url = format!("https://{}", address(number, recorded));
            (server_name(number), url)
        })
        .collect()
}

pub fn server(
    number: u32,
    request: &Request,
    recorded: &ClusterLayout,
    directory: &Directory,
    pki: &Pki,
) -> Result<Spec> {
    let name = server_name(number);
    let addresses = reachable_at(request.listen, recorded)?;
    let mut hosts: Vec<String> = addresses.iter().map(IpAddr::to_string).collect();
    let names = request.server_flags.last(&settings::table::TLS_SAN);
    hosts.extend(
        names
            .into_iter()
            .flat_map(|it| it.split(','))
            .map(str::to_owned),
    );
    // The servers inherit the names that an earlier start gave.
    let stored = recorded
        .members()
        .find_map(|it| SettingsSource::read_copy(&directory.path(&server_name(it))));
    hosts.extend(stored.iter().flat_map(|it| it.spec.served_names()));
    let services = recorded.service_cidr.as_deref();
    hosts.extend(services.and_then(crate::address::ranges::api_address));
    let pair = pki.server(&name, &name, &hosts)?;
    let first_members: Vec<String> = (1..=recorded.first_members())
        .map(|number| format!("{}={}", server_name(number), address(number, recorded)))
        .collect();
    let listen = SocketAddr::new(request.listen, port(number, recorded));
    let mut arguments = Arguments::new("server", request);
    arguments.flag("--name", &name);
    files::own_directory(&directory.path(&name))?;
    arguments.flag("--data-dir", directory.folder(&name)?);
    arguments.flag("--listen", listen.to_string());
    if number <= recorded.first_members() {
        arguments.flag("--initial-cluster", first_members.join(","));
    } else {
        arguments.flag("--join", server_list(recorded));
    }
    arguments.pair(&pair, pki);
    arguments.flag("--ca-key", pki.authority_key());
    if let Some(range) = &recorded.cluster_cidr {
        arguments.flag("--cluster-cidr", range);
    }
    if let Some(range) = &recorded.service_cidr {
        arguments.flag("--service-cidr", range);
    }
    // On a machine without a network, pods have no address to reach the servers at.
    if request.agents > 0
        && crate::address::is_loopback(&recorded.host)
        && let Ok(address) = crate::address::primary()
    {
        arguments.flag("--pod-facing-ip", address.to_string());
    }
    arguments.0.extend(
        request
            .server_flags
            .arguments()
            .into_iter()
            .map(OsString::from),
    );
    Ok(Spec {
        name,
        role: Role::Server,
        arguments: arguments.0,
        stop: Signal::SIGTERM,
        removal: None,
    })
}

pub fn agent(
    name: &str,
    request: &Request,
    recorded: &ClusterLayout,
    directory: &Directory,
    pki: &Pki,
) -> Result<Spec> {
    let pair = pki.agent(name)?;
    let data = directory.path(name);
    // containerd's, and so root's: not the caller's.
    files::named_directory(&data, private_files::TRAVERSABLE)?;
    let mut arguments = Arguments::new("agent", request);
    arguments.flag("--name", name);
    arguments.flag("--data-dir", &data);
    arguments.flag("--images", directory.path("images"));
    if name != agent_name(1) {
        arguments.flag("--root-dir", data.canonicalize()?.join("kubelet"));
        arguments.flag("--proxy-health-port", "0");
    } else if let Some(root) = &request.root_dir {
        arguments.flag("--root-dir", root);
    }
    // The nodes share the servers' address, which only the CA's owner can approve. They can read the CA's key in any case.
    if let Some(address) = agent::node::status::own_address(&Vec::from_iter(
        urls(recorded).into_iter().map(|(_, url)| url),
    )) {
        let serving = pki.agent_serving(name, address)?;
        arguments.flag("--tls-cert-file", serving.certificate);
        arguments.flag("--tls-private-key-file", serving.key);
    }
    // Most of this machine's disk belongs to other programs, so its percentage in use says nothing about the cluster.
    if std::env::var_os(EVICTION_HARD_VARIABLE).is_none() {
        arguments.flag("--eviction-hard", SHARED_MACHINE_EVICTION_HARD);
    }
    arguments.flag("--image-gc-high-threshold", "100");
    arguments.flag("--server", server_list(recorded));
    arguments.pair(&pair, pki);
    arguments.cloud_provider(request);
    Ok(Spec {
        name: name.to_string(),
        role: Role::Agent,
        arguments: arguments.0,
        // SIGTERM would leave its pods running.
        stop: Signal::SIGUSR1,
        removal: Some("--remove"),
    })
}

/// One process for all of them.
pub fn simulated_nodes(request: &Request, recorded: &ClusterLayout, pki: &Pki) -> Result<Spec> {
    let pair = pki.simulated_nodes()?;
    let mut arguments = Arguments::new("agent", request);
    arguments.flag("--simulated", request.simulated_nodes.to_string());
    arguments.flag("--name", SIMULATED_PREFIX);
    arguments.flag("--server", server_list(recorded));
    arguments.pair(&pair, pki);
    arguments.cloud_provider(request);
    let name = "simulated-nodes".to_string();
    Ok(Spec {
        name,
        role: Role::SimulatedNodes,
        arguments: arguments.0,
        stop: Signal::SIGTERM,
        removal: None,
    })
}

struct Arguments(Vec<OsString>);

impl Arguments {
    fn new(command: &str, request: &Request) -> Self {
        let flags = request.logging.flags().map(OsString::from);
        Self(std::iter::once(command.into()).chain(flags).collect())
    }

    fn flag(&mut self, name: &str, value: impl AsRef<Path>) {
        self.0
            .extend([name.into(), value.as_ref().as_os_str().to_os_string()]);
    }

    fn cloud_provider(&mut self, request: &Request) {
        if request.external_cloud {
            self.flag("--cloud-provider", "external");
        }
    }

    fn pair(&mut self, pair: &Pair, pki: &Pki) {
        self.flag("--ca", pki.authority());
        self.flag("--cert", &pair.certificate);
        self.flag("--key", &pair.key);
    }
}

pub fn port(number: u32, recorded: &ClusterLayout) -> u16 {
    // From a port of at most 65,000, and nine servers at a time.
    recorded.api_port + (number - 1) as u16
}

fn server_list(recorded: &ClusterLayout) -> String {
    urls(recorded)
        .into_iter()
        .map(|(_, url)| url)
        .collect::<Vec<_>>()
        .join(",")
}

/// What a server's certificate must name: where it listens, which for "anywhere" is each of the machine's addresses.
fn reachable_at(listen: IpAddr, recorded: &ClusterLayout) -> Result<Vec<IpAddr>> {
    let mut found = vec![
        recorded
            .host
            .parse()
            .context("the host in cluster.json is not an IP address")?,
    ];
    if !listen.is_unspecified() {
        found.push(listen);
        return Ok(found);
    }
    for interface in
        nix::ifaddrs::getifaddrs().context("failed to list this machine's addresses")?
    {
        let Some(address) = interface.address else {
            continue;
        };
        if let Some(v4) = address.as_sockaddr_in() {
            found.push(v4.ip().into());
        } else if let Some(v6) = address
            .as_sockaddr_in6()
            .filter(|v6| !v6.ip().is_unicast_link_local())
        {
            found.push(v6.ip().into());
        }
    }
    Ok(found)
}
