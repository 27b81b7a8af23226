//! Keeps the credentials for kubelets and extension API servers as the settings name them.

use super::InForce;
use crate::Config;
use crate::aggregation;
use nodes::{Hub, Kubelets};
use security::revocation::Connections;
use settings::{Section, Settings};
use std::time::Duration;
use tokio::task::AbortHandle;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Outbound {
    pub in_force: InForce,
    pub config: Config,
    pub hub: Hub,
    pub connections: Connections,
}

impl Outbound {
    /// It fails only for what the flags alone have caused.
    pub fn start(self) -> Result<AbortHandle, String> {
        let mut values = self.in_force.values();
        let mut outcome = self.apply(&values);
        if self.in_force.has_only_flags(Section::Outbound) {
            outcome.clone()?;
        }

        Ok(tasks::spawn("outbound-settings", async move {
            loop {
                let has_failed = outcome.is_err();
                self.in_force.set_fault(Section::Outbound, outcome.err());
                tokio::select! {
                    next = self.in_force.changed(&values, |it| it.in_sections(&[Section::Outbound])) => values = next,
                    () = self.hub.replica().tick(RETRY_INTERVAL), if has_failed => {}
                }
                outcome = self.apply(&values);
            }
        }))
    }

    fn apply(&self, values: &Settings) -> Result<(), String> {
        let (registry, files) = (
            self.hub.registry().clone(),
            self.config.kubelet_files(values),
        );
        let kubelets = Kubelets::new(registry, files, self.connections.clone());
        let error = kubelets.as_ref().err().cloned();
        self.hub.set_kubelets(kubelets.ok());
        error.map_or_else(|| aggregation::check_files(values), Err)
    }
}
