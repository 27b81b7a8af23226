//! Starts the tasks that keep this server's recovery bundle current and report whether the cluster is recoverable.

use crate::Config;
use archive::Recoverability;
use archive::SharedStatus;
use archive::recovery_key::Sources;
use replica::Replica;
use security::authority::{CurrentTrust, renewal};
use std::sync::Arc;
use tokio::task::AbortHandle;

pub(crate) fn start(
    config: &Config,
    replica: &Replica,
    trust: &CurrentTrust,
    archiving: &SharedStatus,
    background: &mut Vec<AbortHandle>,
) -> Option<Arc<Recoverability>> {
    let (settings, trust) = (config.recovery.clone()?, trust.subscribe());
    let sources = Sources {
        settings,
        ca_file: std::path::absolute(&config.ca).unwrap_or_else(|_| config.ca.clone()),
        ca_key_file: config.ca_key.clone(),
        secrets_key_file: config.security.encryption.key_file.clone(),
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
