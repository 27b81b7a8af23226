//! Lets this machine's pods reach a server that listens on a loopback address, which cannot be an endpoint of `default/kubernetes`.
//!
//! Connections to `--pod-facing-ip` are relayed to the listener, with TLS passing through. Only pods and this machine are accepted, so the
//! server stays closed to the network.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ipnet::{IpNet, Ipv4Net};
use server::Config;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use crate::address;

const CONNECTIONS_MAX: usize = 4_096;
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// Agents of release 0.1 chose their pod ranges from this one, and their nodes keep them.
const SELF_ASSIGNED_RANGE: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 128, 0, 0), 9);

/// A failure is logged and the server starts anyway: the machine's address may have changed since the flag was chosen.
pub async fn start(config: &Config, settings: &settings::Settings) {
    let target = config.listen;
    let Some(ip) = config.pod_facing_ip.filter(|_| target.ip().is_loopback()) else {
        return;
    };
    let address = SocketAddr::new(ip, target.port());
    match TcpListener::bind(address).await {
        Ok(listener) => drop(tokio::spawn(tasks::endless(
            "pod-facing-listener",
            relay(
                listener,
                target,
                settings::ranges::list(&settings.cluster_cidr()),
            ),
        ))),
        Err(error) => {
            tracing::warn!(%address, %error, "failed to listen for pods; they cannot reach this server");
        }
    }
}

async fn relay(listener: TcpListener, target: SocketAddr, pods: Vec<IpNet>) {
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(slot) = slots.clone().acquire_owned().await {
        let Ok((mut client, source)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_RETRY).await;
            continue;
        };
        let own = || {
            let interfaces = address::local().unwrap_or_default();
            interfaces.into_iter().map(|(_, ip)| ip).collect()
        };
        if !is_allowed(source.ip(), &pods, own) {
            continue;
        }
        tokio::spawn(async move {
            let _slot = slot;
            let mut server = TcpStream::connect(target).await?;
            client.set_nodelay(true)?;
            server.set_nodelay(true)?;
            tokio::io::copy_bidirectional(&mut client, &mut server).await
        });
    }
}

/// `own`: this machine's addresses.
fn is_allowed(source: IpAddr, pods: &[IpNet], own: impl Fn() -> Vec<Ipv4Addr>) -> bool {
    if pods.iter().any(|pods| pods.contains(&source)) {
        return true;
    }
    let IpAddr::V4(source) = source else {
        return false;
    };
    // A node's bridge has the first address of its /24. Many networks use the self-assigned range too, so it alone proves nothing.
    let [a, b, c, _] = source.octets();
    let (bridge, own) = (Ipv4Addr::new(a, b, c, 1), own());
    own.contains(&source) || (SELF_ASSIGNED_RANGE.contains(&source) && own.contains(&bridge))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pods_and_this_machine_are_relayed() {
        let own = || vec![Ipv4Addr::new(192, 0, 2, 1), Ipv4Addr::new(10, 245, 83, 1)];
        for (source, expected) in [
            ("10.44.3.7", true),
            ("192.0.2.1", true),
            ("10.245.83.2", true),
            ("192.0.2.2", false),
            ("10.245.84.2", false),
            ("fd00::1", false),
            ("fd00:44::2", true),
        ] {
            let pods = settings::ranges::list("10.44.0.0/14,fd00:44::/56");
            let allowed = is_allowed(source.parse().unwrap(), &pods, own);
            assert_eq!(allowed, expected, "{source}");
        }
    }
}
