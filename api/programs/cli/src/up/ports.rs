//! Checks that the servers' ports are free, and finds the process that holds one that is not.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, TcpListener};

use anyhow::{Context, Result, bail};
use procfs::net::{self, TcpState, UdpState};
use procfs::process::FDTarget;

use crate::installation::process_with;

pub fn check_free(listen: IpAddr, ports: impl Iterator<Item = u16>) -> Result<()> {
    for port in ports {
        let address = SocketAddr::new(listen, port);
        match TcpListener::bind(address) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::AddrInUse => {
                let by = holder("tcp", port).map_or_default(|who| format!(" by {who}"));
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
    let inode = if protocol == "tcp" {
        let mut sockets = [net::tcp(), net::tcp6()].into_iter().flatten().flatten();
        sockets
            .find(|it| it.local_address.port() == port && it.state == TcpState::Listen)?
            .inode
    } else {
        let mut sockets = [net::udp(), net::udp6()].into_iter().flatten().flatten();
        sockets
            .find(|it| it.local_address.port() == port && it.state == UdpState::Close)?
            .inode
    };
    process_with(|target| matches!(target, FDTarget::Socket(socket) if *socket == inode))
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
