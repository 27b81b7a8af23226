//! Checks that the servers' ports are free, and finds the process that holds one that is not.

use std::fs;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, TcpListener};

use anyhow::{Context, Result, bail};

use crate::installation::process_with_open;

pub fn check_free(listen: IpAddr, ports: impl Iterator<Item = u16>) -> Result<()> {
    for port in ports {
        let address = SocketAddr::new(listen, port);
        match TcpListener::bind(address) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::AddrInUse => {
                let by = holder("tcp", port)
                    .map(|who| format!(" by {who}"))
                    .unwrap_or_default();
                bail!(
                    "port {port} is already in use{by}: stop that process, or choose other ports with --api-port"
                );
            }
            Err(error) if error.kind() == ErrorKind::AddrNotAvailable => {
                bail!("this machine has no address {listen}: set --listen to one of its addresses")
            }
            Err(error) => {
                return Err(error).with_context(|| format!("failed to listen on {address}"));
            }
        }
    }
    Ok(())
}

/// The process that listens on a `tcp` or `udp` port.
pub fn holder(protocol: &str, port: u16) -> Option<String> {
    // LISTEN, or for UDP a socket that is not connected.
    let state = if protocol == "tcp" { "0A" } else { "07" };
    let inode = ["", "6"].iter().find_map(|family| {
        let table = fs::read_to_string(format!("/proc/net/{protocol}{family}")).ok()?;
        inode(&table, port, state)
    })?;
    let wanted = format!("socket:[{inode}]");
    process_with_open(|file| file.as_os_str() == wanted.as_str())
}

/// The inode of the socket in `state` on `port` (proc_pid_net(5): address and state in hexadecimal, the inode tenth).
fn inode(table: &str, port: u16, state: &str) -> Option<String> {
    table.lines().skip(1).find_map(|line| {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let local_port = u16::from_str_radix(fields.get(1)?.rsplit_once(':')?.1, 16).ok()?;
        (local_port == port && *fields.get(3)? == state)
            .then(|| fields.get(9).map(|inode| inode.to_string()))?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_taken_port_names_its_holder() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = taken.local_addr().unwrap().port();
        let error = check_free("127.0.0.1".parse().unwrap(), [port].into_iter())
            .unwrap_err()
            .to_string();
        assert!(
            error.contains(&format!("port {port} is already in use by "))
                && error.contains(&format!("process {})", std::process::id())),
            "{error}"
        );
        drop(taken);
        check_free("127.0.0.1".parse().unwrap(), [port].into_iter()).unwrap();
    }

    #[test]
    fn an_address_of_another_machine() {
        let error = check_free("203.0.113.77".parse().unwrap(), [1_u16].into_iter())
            .unwrap_err()
            .to_string();
        assert!(error.contains("no address 203.0.113.77"), "{error}");
    }
}
