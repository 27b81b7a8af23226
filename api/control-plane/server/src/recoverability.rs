//! Starts the tasks that keep this server's recovery bundle current and report whether the cluster is recoverable.

use crate::Config;
use crate::cluster_settings::InForce;
use archive::Recoverability;
use archive::SharedStatus;
use archive::recovery_key::{SharedSources, Sources};
use replica::Replica;
use security::authority::{CurrentTrust, renewal};
use settings::table::TLS_SAN;
use std::sync::Arc;
use tokio::task::AbortHandle;

pub(crate) fn start(
    config: &Config,
    in_force: &InForce,
    replica: &Replica,
    trust: &CurrentTrust,
    archiving: &SharedStatus,
    background: &mut Vec<AbortHandle>,
) -> Option<Arc<Recoverability>> {
    let (settings, trust) = (config.recovery.clone()?, trust.subscribe());
    let (in_force, saved_names) = (in_force.clone(), settings.flags.get(TLS_SAN.flag).cloned());
    let sources = Sources {
        settings,
        shared: Box::new(move || shared_sources(&in_force, saved_names.as_deref())),
        ca_file: std::path::absolute(&config.ca).unwrap_or_else(|_| config.ca.clone()),
        ca_key_file: config.ca_key.clone(),
        secrets_key_file: config.encryption.key_file.clone(),
        ca: Box::new(move || {
            let trust = trust.borrow();
            let key = trust.authority.as_ref().map(|it| it.key_pem());
            (trust.ca_pem.clone(), key)
        }),
        ca_ids: renewal::authority_keys,
    };
    let recovery = Recoverability::new(replica, archiving.clone(), sources);
    background.extend([
        tasks::spawn("recovery-bundle", recovery.keeper.clone().run()),
        tasks::spawn("recovery-status", recovery.clone().run()),
    ]);
    Some(recovery)
}

/// `saved_names` are the bundle's `--tls-san`. For a certificate of the operator's they are those in it, which no flag need have given.
fn shared_sources(in_force: &InForce, saved_names: Option<&[String]>) -> Option<SharedSources> {
    let stored = in_force.stored()?.spec;
    let mut overrides = Vec::from_iter(in_force.overrides().iter().map(|it| it.flag.to_owned()));

    let known = stored.served_names();
    let mut saved = saved_names
        .into_iter()
        .flatten()
        .flat_map(|it| it.split(','));
    if saved.any(|name| !known.iter().any(|it| it == name)) {
        overrides.push(TLS_SAN.flag.to_owned());
    }
    Some(SharedSources {
        overrides,
        paths: stored.input_files(),
    })
}
