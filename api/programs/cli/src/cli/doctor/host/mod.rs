//! The checks of this machine, for the roles that it has or will have.

mod certificates;
mod clock;
mod disk;
mod firewall;
mod ports;
mod routes;
mod software;

use std::net::{IpAddr, SocketAddr};

use super::limits::Limits;
use super::report::{Check, Row};
use crate::address;
use crate::cli::join;
use crate::installation::{Installation, Part, Role};

pub struct Host<'a> {
    pub installation: &'a Installation,
    pub parts: &'a [Part],
    /// The value of `--join`.
    pub join: &'a [String],
    /// The value of `--listen`.
    pub listen: Option<SocketAddr>,
    pub limits: &'a Limits,
    pub skip: &'a [Check],
}

impl Host<'_> {
    pub async fn check(&self) -> Vec<Row> {
        let servers = self.servers();
        let mut rows = vec![clock::synchronization(self.installation).await];
        rows.extend(clock::compare(&servers, self.limits).await);
        if servers.is_empty() && self.parts.iter().any(|part| !part.is_installed) {
            let why = "there is no server to join; name one with --join";
            rows.extend([Check::Servers, Check::Clock].map(|check| check.skipped(why)));
        }
        let rules = firewall::Firewall::read().await;
        for part in self.parts {
            let listen = self.listen(part);
            let wanted = ports::wanted(part, listen);
            rows.extend(ports::check(part, &wanted));
            rows.extend(rules.check(own_address(part, listen, &servers), &wanted));
            rows.push(disk::space(part));
            if part.is_installed {
                rows.extend(certificates::check(self.installation, part));
            }
            if part.role == Role::Server && !part.is_installed && servers.is_empty() {
                rows.push(routes::check(part).await);
            }
            match part.role {
                Role::Server if self.skip.contains(&Check::DiskLatency) => {
                    rows.push(Check::DiskLatency.skipped(""));
                }
                Role::Server => rows.push(disk::latency(part, self.limits)),
                Role::Agent => {
                    rows.extend(rules.check_saved(self.installation));
                    rows.extend(software::programs().await);
                    rows.extend(software::kernel(part));
                }
            }
        }
        rows
    }

    /// Those of `--join`, or else those that this machine's parts use or will join through.
    fn servers(&self) -> Vec<String> {
        let of_part = |part: &Part| match part.role {
            // After its first start, a server follows the cluster's member list.
            Role::Server if part.is_installed => Vec::new(),
            Role::Server => part.settings("join"),
            Role::Agent => match join::node::known(&part.data_dir) {
                Ok(Some(joined)) => joined.servers,
                _ => part.settings("server"),
            },
        };
        let mut lists = self.join.to_vec();
        if lists.is_empty() {
            lists.extend(self.parts.iter().flat_map(of_part));
        }
        let urls = lists.iter().flat_map(|list| list.split(','));
        let mut urls = Vec::from_iter(urls.map(|url| url.trim_end_matches('/').to_owned()));
        urls.sort();
        urls.dedup();
        urls
    }

    /// Where a server listens, or will.
    fn listen(&self, part: &Part) -> SocketAddr {
        let configured = part.setting("listen").and_then(|text| text.parse().ok());
        self.listen.or(configured).unwrap_or_else(|| {
            let member = join::known(&part.data_dir).ok().flatten();
            let member = member.map_or_default(|member| member.address);
            let port = member.rsplit(':').next().and_then(|port| port.parse().ok());
            SocketAddr::new(
                client::address::wildcard_for(&member),
                port.unwrap_or(address::DEFAULT_PORT),
            )
        })
    }
}

/// The address at which other machines reach the part.
fn own_address(part: &Part, listen: SocketAddr, servers: &[String]) -> Option<IpAddr> {
    let configured = match part.role {
        Role::Server if !listen.ip().is_unspecified() => Some(listen.ip()),
        Role::Server => {
            let member = join::known(&part.data_dir).ok().flatten();
            let advertised = member.map(|it| it.address).or(part.setting("advertise"));
            advertised.and_then(|it| it.parse().or(address::host_of(&it).parse()).ok())
        }
        Role::Agent => part
            .setting("node-ip")
            .and_then(|list| list.split(',').next()?.parse().ok()),
    };
    let towards = || servers.iter().find_map(|url| address::towards(url).ok());
    let found = configured.or_else(|| towards().filter(|own| !own.is_loopback()));
    found.or_else(|| address::primary().ok())
}
