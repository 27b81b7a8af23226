//! The virtual IP: the leader holds one address for the cluster while a majority answers it.
//!
//! The address has a lifetime of seconds, which the holder keeps renewing. So the kernel removes it when the server is killed or hangs.

mod announce;
mod host;
mod interface;
pub(crate) mod occupant;

pub(crate) use host::Host;

use crate::Config;
use crate::listener::Drain;
use announce::Announcer;
use interface::Interface;
use occupant::Occupant;
use replica::Replica;
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

const CHECK_EVERY: Duration = Duration::from_millis(50);
/// A quarter of the address's lifetime.
const RENEW_EVERY: Duration = Duration::from_millis(500);
/// A former holder may answer for the address until its lifetime ends, so a new holder announces it at every renewal for this long.
const TAKEOVER: Duration = Duration::from_secs(5);
/// Later announcements repair the caches of hosts that were cut off during the takeover.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(5);
/// A former leader keeps the address this long, to send its last responses. That of a leadership transfer is one.
const LINGER: Duration = Duration::from_millis(300);
/// It then closes the connections to the address, and keeps it this long to send the last packets.
const CLOSE_WAIT: Duration = Duration::from_millis(100);

/// The address, with the rights and the interface to hold it.
pub(crate) struct Holder {
    address: IpAddr,
    interface: Interface,
    announcer: Announcer,
}

pub(crate) struct Running {
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl Holder {
    /// Fails now, and not at a failover, if this server could not hold the address.
    pub async fn open(
        address: IpAddr,
        config: &Config,
        settings: &settings::Settings,
    ) -> Result<Self, String> {
        host::check_listener(address, &config.advertise, config.listen, settings)?;
        let failed = |error: io::Error| match error.kind() {
            io::ErrorKind::PermissionDenied => host::needs_privileges(address),
            _ => format!("failed to set up the virtual IP {address}: {error}"),
        };
        let interface = Interface::find(address, config.virtual_ip_interface.as_deref())
            .await
            .map_err(failed)?;
        // Also proves the right to change addresses.
        interface.remove(address).await.map_err(failed)?;
        let announcer = Announcer::open(address, interface.name()).map_err(failed)?;
        Ok(Self {
            address,
            interface,
            announcer,
        })
    }

    pub fn start(self, replica: Replica, drain: Drain, config: &Config) -> Running {
        let stop = CancellationToken::new();
        let occupant = Occupant::new(&replica, (self.address, config.listen.port()).into());
        let (stopped, checks) = (stop.clone(), !config.ignore_other_cluster);
        let task = tasks::finite("virtual-ip", async move {
            tokio::select! {
                () = self.run(replica, drain, stopped, checks.then_some(&occupant)) => {}
                () = occupant.follow() => {}
            }
        });
        let task = tokio::spawn(task);
        Running { stop, task }
    }

    async fn run(
        self,
        replica: Replica,
        drain: Drain,
        stop: CancellationToken,
        occupant: Option<&Occupant>,
    ) {
        let (address, interface) = (self.address, self.interface.name());
        let may_hold = || !stop.is_cancelled() && leads_a_majority(&replica);
        while !stop.is_cancelled() {
            if !may_hold() {
                sleep(CHECK_EVERY).await;
                let mut status = replica.node().watch();
                stop.run_until_cancelled(status.wait_for(raft::Status::leads))
                    .await;
                continue;
            }
            if let Some(occupant) = occupant
                && !occupant.may_take().await
            {
                continue;
            }
            tracing::info!(%address, interface, "taking the virtual IP");
            let connections = drain.connections_to(address);
            self.hold_while(may_hold).await;
            connections.cancel();
            sleep(CLOSE_WAIT).await;
            match self.interface.remove(address).await {
                Ok(()) => tracing::info!(%address, interface, "released the virtual IP"),
                Err(error) => {
                    tracing::warn!(%address, %error, "failed to remove the virtual IP; it expires by itself");
                }
            }
        }
    }

    /// Returns once `may_hold` has been false for [`LINGER`].
    async fn hold_while(&self, may_hold: impl Fn() -> bool) {
        let taken = Instant::now();
        let (mut confirmed, mut renew_at, mut announce_at) = (taken, taken, taken);
        let mut last_error = None;
        loop {
            let now = Instant::now();
            if may_hold() {
                confirmed = now;
            } else if now - confirmed >= LINGER {
                return;
            }
            if confirmed == now && now >= renew_at {
                renew_at = now + RENEW_EVERY;
                let mut result = self.interface.renew(self.address).await;
                if result.is_ok() && (now - taken < TAKEOVER || now >= announce_at) {
                    announce_at = now + ANNOUNCE_EVERY;
                    result = self.announcer.announce();
                }
                let error = result.err().map(|error| error.to_string());
                if let Some(error) = error.as_ref().filter(|_| error != last_error) {
                    let (address, interface) = (self.address, self.interface.name());
                    tracing::warn!(%address, interface, error, "failed to hold the virtual IP; retrying");
                }
                last_error = error;
            }
            sleep(CHECK_EVERY).await;
        }
    }
}

impl Running {
    /// Returns when this host no longer has the address.
    pub async fn stop(self) {
        self.stop.cancel();
        // A panic has been reported already.
        let _ = self.task.await;
    }
}

/// An isolated leader keeps its role, and a fenced one serves no client.
fn leads_a_majority(replica: &Replica) -> bool {
    let replication = replica.node().replication_status();
    replication.is_some_and(|it| it.has_majority()) && replica.refusal().is_none()
}
