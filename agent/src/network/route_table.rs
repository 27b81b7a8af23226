//! Reads the host's main table of IPv4 routes.

use std::io;

use ipnet::Ipv4Net;
use procfs::FromRead;
use procfs::net::RouteEntries;

#[derive(Debug, Clone)]
pub struct HostRoute {
    pub interface: String,
    pub destination: Ipv4Net,
    pub metric: u32,
}

pub fn main_table() -> io::Result<Vec<HostRoute>> {
    Ok(parse(&std::fs::read_to_string("/proc/net/route")?))
}

/// Line by line, because procfs refuses a whole table for one metric that the kernel prints as negative.
fn parse(table: &str) -> Vec<HostRoute> {
    let route = |line: &str| {
        let entry = RouteEntries::from_read(format!("header\n{line}").as_bytes())
            .ok()?
            .0
            .pop()?;
        Some(HostRoute {
            destination: Ipv4Net::with_netmask(entry.destination, entry.mask).ok()?,
            interface: entry.iface,
            metric: entry.metrics,
        })
    };
    table.lines().skip(1).filter_map(route).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_unreadable_route_does_not_hide_the_others() {
        let table = "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT\n\
                     * 00000000 00000000 0201 0 0 -1 00000000 0 0 0\n\
                     eth0 0000000A 00000000 0001 0 0 7 000000FF 0 0 0\n";
        let routes = super::parse(table).into_iter();
        let routes = routes.map(|it| format!("{} {} {}", it.interface, it.destination, it.metric));
        assert_eq!(Vec::from_iter(routes), ["eth0 10.0.0.0/8 7"]);
    }
}
