//! The checks that run before `reckon up` creates or starts anything. Each error gives the next step.

use std::net::IpAddr;
use std::path::Path;
use std::process::Command;

use agent::network::host_routes::Routes;
use anyhow::{Context, Result, bail};

use super::directory::{ClusterLayout, Directory};
use super::specs::port;
use super::{Request, free_ranges, orphans, ports, restored};
use crate::address::{DEFAULT_PORT, ranges};

/// The default of a directory that has none recorded.
const SERVERS: u32 = 3;

/// Returns what the servers are built on. Makes nothing.
pub async fn check(request: &Request, root: &Path) -> Result<ClusterLayout> {
    if !cfg!(target_os = "linux") {
        bail!("'reckon up' runs on Linux only");
    }
    Directory::check_free(root)?;
    let before = Directory::recorded(root)?;
    let is_new = before.is_none();
    let mut recorded = if restored::pending(root).is_some() {
        let before = before.map(|lost| restored::renumbered(lost, request.servers));
        ClusterLayout {
            first_members: Some(1),
            ..resolve_layout(request, before)?
        }
    } else {
        resolve_layout(request, before)?
    };
    restored::check(root, &recorded)?;
    if request.cluster_cidr.is_some() {
        recorded.cluster_cidr.clone_from(&request.cluster_cidr);
    }
    if let Some(asked) = &request.service_cidr {
        let held = recorded.service_cidr.as_deref();
        let held = held.unwrap_or(settings::ranges::SERVICES);
        if !is_new && !settings::ranges::list(asked).starts_with(&settings::ranges::list(held)) {
            bail!(
                "this cluster's Service range is {held}: --service-cidr can only add an IPv6 range to it"
            );
        }
        recorded.service_cidr.clone_from(&request.service_cidr);
    }
    if is_new {
        choose_free_ranges(&mut recorded).await?;
    }
    settings::ranges::check(
        recorded.cluster_cidr.as_deref(),
        recorded.service_cidr.as_deref(),
    )?;
    if request.agents > 0 {
        agents()?;
    }
    orphans::wait_for_exit(root).await?;
    let ports = recorded.members().map(|number| port(number, &recorded));
    ports::check_free(request.listen, ports)?;
    Ok(recorded)
}

/// Sets each range that no flag gives, unless its default is free.
async fn choose_free_ranges(layout: &mut ClusterLayout) -> Result<()> {
    let routes = Routes::read()
        .await
        .context("failed to read this machine's routes")?;

    // The Services of a recovered cluster have their addresses.
    let is_recovered = layout.first_members.is_some();
    if layout.service_cidr.is_none() && !is_recovered {
        let range = free_ranges::for_services(&routes);
        layout.service_cidr = (range != ranges::DEFAULT_SERVICES).then(|| range.to_string());
    }

    if layout.cluster_cidr.is_none() {
        let services = layout.service_cidr.as_deref();
        let range = free_ranges::for_pods(&routes, services.unwrap_or(settings::ranges::SERVICES));
        layout.cluster_cidr = (range != ranges::DEFAULT_PODS).then(|| range.to_string());
    }
    Ok(())
}

/// Checks the flags against the recorded layout, by which the existing servers address each other, and returns the layout to use.
fn resolve_layout(request: &Request, recorded: Option<ClusterLayout>) -> Result<ClusterLayout> {
    let host = if request.listen.is_unspecified() {
        IpAddr::from([127, 0, 0, 1])
    } else {
        request.listen
    };
    let Some(recorded) = recorded else {
        return Ok(ClusterLayout {
            servers: request.servers.unwrap_or(SERVERS),
            removed: Vec::new(),
            first_members: None,
            api_port: request.api_port.unwrap_or(DEFAULT_PORT),
            host: host.to_string(),
            cluster_cidr: None,
            service_cidr: None,
        });
    };
    let mut recorded = recorded;
    let other_directory = "or start a new cluster with another --data-dir";
    let members = recorded.members().count() as u32;
    if members == 0 {
        bail!(
            "all servers in this data directory were removed from their cluster: start a new cluster with another --data-dir"
        );
    }
    let servers = request.servers.unwrap_or(members);
    if servers < members {
        bail!(
            "the data directory has a cluster of {members} servers, not {servers}, and 'reckon up' cannot shrink a cluster: omit \
             --servers and run 'reckon member remove' while the cluster is up, {other_directory}"
        );
    }
    if servers > members {
        recorded.first_members = Some(recorded.first_members());
        recorded.servers += servers - members;
    }
    if let Some(port) = request.api_port.filter(|port| *port != recorded.api_port) {
        bail!(
            "the existing cluster's ports start at {}, not {port}: omit --api-port, {other_directory}",
            recorded.api_port
        );
    }
    if !request.listen.is_unspecified() && host.to_string() != recorded.host {
        bail!(
            "the existing cluster's servers use the address {}, not {host}: use --listen {0} or --listen 0.0.0.0, {other_directory}",
            recorded.host
        );
    }
    Ok(recorded)
}

/// What the machine must have for containers.
fn agents() -> Result<()> {
    const INSTEAD: &str = "start simulated nodes with --agents 0 --simulated-nodes 3";
    let check = Command::new("/bin/sh")
        .args(["-c", include_str!("check-containers.sh")])
        .output();
    let check = check.context("failed to check whether this machine can run containers")?;
    let reason = match check.status.code() {
        Some(0) => match agent::preflight() {
            Ok(()) => return Ok(()),
            Err(error) => error.to_string(),
        },
        Some(2) => {
            bail!("agents need root to run containers: run 'sudo reckon up …', or {INSTEAD}")
        }
        _ => String::from_utf8_lossy(&check.stdout).trim().to_owned(),
    };
    bail!("this machine cannot run containers ({reason}): {INSTEAD}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_second_start_may_ask_for() {
        let check = |servers: Option<u32>,
                     port: Option<u16>,
                     listen: &str,
                     expected: Result<(u32, u16, &str), &str>| {
            let request = Request {
                data_dir: "x".into(),
                servers,
                agents: 0,
                simulated_nodes: 0,
                api_port: port,
                listen: listen.parse().unwrap(),
                cluster_cidr: None,
                service_cidr: None,
                external_cloud: false,
                root_dir: None,
                logging: Default::default(),
                no_restart: false,
                has_secrets_key: false,
                server_flags: Default::default(),
            };
            let recorded = ClusterLayout {
                servers: 6,
                removed: vec![2],
                first_members: None,
                api_port: 7000,
                host: "127.0.0.1".into(),
                cluster_cidr: None,
                service_cidr: None,
            };
            let found = resolve_layout(&request, Some(recorded)).map_err(|error| error.to_string());
            match (found, expected) {
                (Ok(found), Ok((servers, api_port, host))) => assert_eq!(
                    found,
                    ClusterLayout {
                        servers,
                        removed: vec![2],
                        first_members: (servers != 6).then_some(6),
                        api_port,
                        host: host.into(),
                        cluster_cidr: None,
                        service_cidr: None,
                    }
                ),
                (Err(found), Err(part)) => assert!(found.contains(part), "{found}"),
                (found, expected) => panic!("{found:?}, expected {expected:?}"),
            }
        };
        // Five are left of six, and a number is not given again.
        check(None, None, "127.0.0.1", Ok((6, 7000, "127.0.0.1")));
        check(Some(5), Some(7000), "0.0.0.0", Ok((6, 7000, "127.0.0.1")));
        check(Some(7), None, "127.0.0.1", Ok((8, 7000, "127.0.0.1")));
        check(
            Some(3),
            None,
            "127.0.0.1",
            Err("a cluster of 5 servers, not 3"),
        );
        check(
            None,
            Some(6443),
            "127.0.0.1",
            Err("ports start at 7000, not 6443"),
        );
        check(None, None, "10.0.0.1", Err("use the address 127.0.0.1"));
    }
}
