//! Holds the virtual IP that the settings name, once this server's certificate has it, and tells the others what this machine could hold.

use super::InForce;
use super::report::Machine;
use crate::Config;
use crate::listener::Drain;
use crate::virtual_ip::{Holder, Host, Running};
use replica::Replica;
use security::authority::CurrentTrust;
use security::authority::check::{first_missing_name, has_name};
use settings::table::VIRTUAL_IP;
use settings::{Section, Settings};
use std::net::IpAddr;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How often the machine's addresses are read, and a failure is tried again.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A missing name is a fault only after the time that the renewal of a certificate takes.
const RENEWAL_WAIT: Duration = Duration::from_secs(5);

pub(crate) struct Address {
    pub in_force: InForce,
    pub replica: Replica,
    pub config: Config,
    pub trust: CurrentTrust,
    pub drain: Drain,
}

pub(crate) struct Following {
    stop: CancellationToken,
    task: JoinHandle<()>,
}

/// Fails if this server could not hold a virtual IP that its flags name. A stored one never keeps it from starting.
pub(crate) async fn check_flag(config: &Config, settings: &Settings) -> Result<(), String> {
    let is_given = config
        .settings
        .counted_flags(config.settings.copy.as_ref())
        .has(&VIRTUAL_IP);
    match settings.virtual_ip().filter(|_| is_given) {
        Some(address) => Holder::open(address, config, settings).await.map(drop),
        None => Ok(()),
    }
}

impl Address {
    pub fn start(self) -> Following {
        let stop = CancellationToken::new();
        let task = tokio::spawn(tasks::finite("address-settings", self.run(stop.clone())));
        Following { stop, task }
    }

    async fn run(self, stop: CancellationToken) {
        let mut held: Option<(IpAddr, Running)> = None;
        let (mut trust, mut changed_at) = (self.trust.subscribe(), Instant::now());
        let mut values = self.in_force.values();
        while !stop.is_cancelled() {
            if let Some((_, running)) =
                held.take_if(|(address, _)| Some(*address) != values.virtual_ip())
            {
                running.stop().await;
            }
            let chain_pem = trust.borrow_and_update().chain_pem.clone();
            let mut fault = self.hold(&values, &chain_pem, &mut held).await.err();
            if changed_at.elapsed() >= RENEWAL_WAIT {
                fault = fault.or_else(|| missing_name(&values, &chain_pem));
            }
            self.in_force.set_fault(Section::Address, fault);
            self.describe_machine(&chain_pem).await;

            tokio::select! {
                () = stop.cancelled() => {}
                () = self.replica.tick(CHECK_INTERVAL) => {}
                _ = trust.changed() => {}
                next = self.in_force.changed(&values, Settings::served_names) => {
                    values = next;
                    changed_at = Instant::now();
                }
            }
        }
        if let Some((_, running)) = held {
            running.stop().await;
        }
    }

    /// Does nothing while the certificate lacks the address, because no client could verify it there.
    async fn hold(
        &self,
        values: &Settings,
        chain_pem: &[u8],
        held: &mut Option<(IpAddr, Running)>,
    ) -> Result<(), String> {
        let Some(address) = values.virtual_ip().filter(|_| held.is_none()) else {
            return Ok(());
        };
        let holder = Holder::open(address, &self.config, values).await?;
        if has_name(chain_pem, &address.to_string()) {
            let running = holder.start(self.replica.clone(), self.drain.clone(), &self.config);
            *held = Some((address, running));
        }
        Ok(())
    }

    async fn describe_machine(&self, chain_pem: &[u8]) {
        let supplied_certificate =
            (!self.config.adds_names).then(|| String::from_utf8_lossy(chain_pem).into_owned());
        let host = Host::read(&self.config).await.inspect_err(
            |error| tracing::debug!(%error, "failed to list this machine's addresses"),
        );
        self.in_force.0.state().machine = host.ok().map(|host| Machine {
            host,
            supplied_certificate,
        });
    }
}

fn missing_name(values: &Settings, chain_pem: &[u8]) -> Option<String> {
    let names = values.served_names();
    let name = first_missing_name(chain_pem, &names)?;
    Some(format!(
        "its certificate lacks the name {name}. Replace the certificate, or see the log for why it was not renewed"
    ))
}

impl Following {
    /// Returns when this host no longer has the virtual IP.
    pub async fn stop(self) {
        self.stop.cancel();
        // A panic has been reported already.
        let _ = self.task.await;
    }
}
