//! The registered drivers, and their report to the server, which keeps the CSINode and the Node's labels.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_protocol::plugins::csi::node_client::NodeClient;
use agent_protocol::plugins::csi::{Capability, Empty};
use tokio::sync::{Notify, watch};
use tokio::time::sleep;
use tonic::transport::Channel;

use super::Csi;
use super::server::ServerError;
use crate::proto::storage_request::Kind;
use crate::proto::{CsiDriver, CsiDriverResult, CsiDrivers};
use crate::session::Seen;
use crate::unix_grpc::{channel, describe, within};

/// For each call to a driver, as in the kubelet.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(120);
/// After its start, the agent waits this long for drivers to register again before it removes any from its CSINode.
const START_GRACE: Duration = Duration::from_secs(10);
const REPORT_RETRY: Duration = Duration::from_secs(2);
const REPORT_INTERVAL: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(super) struct Drivers {
    by_name: Mutex<BTreeMap<String, Driver>>,
    last_id: AtomicU64,
    changed: Notify,
    /// Held during a report, so that an older list cannot overtake a newer one.
    reporting: tokio::sync::Mutex<()>,
}

#[derive(Clone)]
struct Driver {
    id: u64,
    endpoint: PathBuf,
    info: CsiDriver,
}

/// A connection to a driver.
pub(super) struct Client {
    pub node: NodeClient<Channel>,
    pub capabilities: Vec<Capability>,
}

/// The driver is registered until this is dropped, or until another socket registers its name.
pub struct Registration<'a> {
    drivers: &'a Drivers,
    id: u64,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.drivers.lock().retain(|_, driver| driver.id != self.id);
        self.drivers.changed.notify_one();
    }
}

impl Drivers {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Driver>> {
        self.by_name.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub async fn client(&self, name: &str) -> Result<Client, String> {
        let endpoint = self.lock().get(name).map(|driver| driver.endpoint.clone());
        let endpoint = endpoint.ok_or_else(|| {
            format!("driver name {name} not found in the list of registered CSI drivers")
        })?;
        let mut node = NodeClient::new(channel(&endpoint));
        let listed = node.node_get_capabilities(within(Empty {}, CALL_TIMEOUT));
        let listed = listed.await.map_err(|status| describe(&status))?;
        let listed = listed.into_inner().capabilities.into_iter();
        let capabilities = listed.filter_map(|it| Some(it.rpc?.r#type())).collect();
        Ok(Client { node, capabilities })
    }
}

impl Csi {
    /// Returns once the server has accepted the driver. While no server answers, the driver can already unmount volumes.
    pub async fn register(
        &self,
        name: &str,
        endpoint: &Path,
        versions: &[String],
    ) -> Result<Registration<'_>, String> {
        let is_supported = |it: &String| it.trim_start_matches('v').split('.').next() == Some("1");
        if !versions.iter().any(is_supported) {
            return Err(format!(
                "driver {name} supports the CSI versions {versions:?}, and the agent needs 1.x"
            ));
        }
        let drivers = &self.drivers;
        let driver = Driver {
            id: drivers.last_id.fetch_add(1, Ordering::Relaxed),
            endpoint: endpoint.to_owned(),
            info: node_info(name, endpoint).await?,
        };
        let registration = Registration {
            drivers,
            id: driver.id,
        };
        drivers.lock().insert(name.to_owned(), driver);
        let mut has_warned = false;
        let results = loop {
            match self.report_drivers(false).await {
                Ok(results) => break results,
                Err(error) if !has_warned => {
                    has_warned = true;
                    tracing::warn!(driver = name, %error, "failed to report a CSI driver; retrying");
                }
                Err(_) => {}
            }
            sleep(REPORT_RETRY).await;
        };
        drivers.changed.notify_one();
        match results.into_iter().find(|result| result.name == name) {
            Some(result) if !result.error.is_empty() => Err(result.error),
            _ => Ok(registration),
        }
    }

    async fn report_drivers(&self, is_complete: bool) -> Result<Vec<CsiDriverResult>, ServerError> {
        let _turn = self.drivers.reporting.lock().await;
        let drivers = self
            .drivers
            .lock()
            .values()
            .map(|it| it.info.clone())
            .collect();
        let report = CsiDrivers {
            drivers,
            is_complete,
        };
        Ok(self.server.call(Kind::Drivers(report)).await?.drivers)
    }

    /// Reports all drivers when one comes or goes, and in each session. Never returns.
    pub async fn keep_drivers_reported(&self, mut sessions: watch::Receiver<Seen>) {
        sleep(START_GRACE).await;
        loop {
            sessions.mark_unchanged();
            let results = match self.report_drivers(true).await {
                Ok(results) => results,
                Err(error) => {
                    tracing::debug!(%error, "failed to report the CSI drivers; retrying");
                    sleep(REPORT_RETRY).await;
                    continue;
                }
            };
            // These drivers' volume limits change while they run.
            let periodic = results.iter().filter(|it| it.update_period_seconds > 0);
            let periodic: Vec<&CsiDriverResult> = periodic.collect();
            let periods = periodic
                .iter()
                .map(|it| it.update_period_seconds.unsigned_abs());
            let period = periods.min().map_or(REPORT_INTERVAL, Duration::from_secs);
            tokio::select! {
                () = self.drivers.changed.notified() => {}
                Ok(()) = sessions.changed() => {}
                () = sleep(period), if !results.is_empty() => {
                    for result in periodic {
                        self.refresh_limit(&result.name).await;
                    }
                }
            }
        }
    }

    /// Asks the driver for its volume limit and reports it, so that the scheduler sends no more volumes than fit.
    pub(super) async fn correct_limit(&self, name: &str) {
        self.refresh_limit(name).await;
        if self.report_drivers(false).await.is_err() {
            self.drivers.changed.notify_one();
        }
    }

    async fn refresh_limit(&self, name: &str) {
        let endpoint = self.drivers.lock().get(name).map(|it| it.endpoint.clone());
        let Some(endpoint) = endpoint else { return };
        match node_info(name, &endpoint).await {
            Ok(info) => {
                if let Some(driver) = self.drivers.lock().get_mut(name) {
                    driver.info.max_volumes = info.max_volumes;
                }
            }
            Err(error) => tracing::warn!(driver = name, error, "failed to update a volume limit"),
        }
    }
}

async fn node_info(name: &str, endpoint: &Path) -> Result<CsiDriver, String> {
    let mut node = NodeClient::new(channel(endpoint));
    let info = node.node_get_info(within(Empty {}, CALL_TIMEOUT)).await;
    let info = info.map_err(|status| describe(&status))?.into_inner();
    Ok(CsiDriver {
        name: name.to_owned(),
        node_id: info.node_id,
        max_volumes: info.max_volumes_per_node,
        topology: info.accessible_topology.unwrap_or_default().segments,
    })
}
