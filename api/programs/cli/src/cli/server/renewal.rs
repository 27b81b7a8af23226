//! Renews a running server's certificate in its file, from where the server reloads it.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use chrono::Utc;
use security::authority::Authority;
use security::authority::renewal::{self, Due};
use server::Config;
use tokio::time::{Instant, sleep};

use super::{Args, setup};
use crate::cli::certificate::retry_after;
use crate::cli::join::{self, Files};
use crate::files;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The flags that the configuration does not keep.
pub struct Renewal {
    /// The certificate was given with `--cert`.
    is_given: bool,
    tls_san: Vec<String>,
    join: Vec<String>,
}

impl Renewal {
    pub fn of(args: &Args) -> Self {
        Self {
            is_given: args.cert.is_some(),
            tls_san: args.tls_san.clone(),
            join: args.join.clone(),
        }
    }

    /// Returns at once if the certificate is the operator's to renew.
    pub async fn run(self, config: Config) {
        if self.is_given && config.ca_key.is_none() {
            return;
        }
        let read = || {
            let paths = [Some(&config.ca), Some(&config.cert), config.ca_key.as_ref()];
            paths.map(|path| path.and_then(|path| std::fs::read(path).ok()))
        };
        let (mut last, mut retry_at) = (read(), Instant::now());
        loop {
            sleep(CHECK_INTERVAL).await;
            let current = read();
            let [Some(ca), Some(certificate), _] = &current else {
                continue;
            };
            if current == last && Instant::now() < retry_at {
                continue;
            }
            let due = renewal::due(certificate, ca, Utc::now().timestamp());
            if (due.is_some() || current[0] != last[0])
                && let Err(error) = self.renew(&config, due).await
            {
                let error = format!("{error:#}");
                tracing::warn!(error, "failed to renew the server certificate; retrying");
            }
            // A change by the operator in the meantime still counts as one.
            last = current;
            last[1] = std::fs::read(&config.cert).ok();
            retry_at = Instant::now() + retry_after(due);
        }
    }

    /// `due` is None if only the CA bundle has changed, which `admin.kubeconfig` contains.
    async fn renew(&self, config: &Config, due: Option<Due>) -> Result<()> {
        let membership = join::known(&config.data_dir)?.filter(|_| !self.is_given);
        match (membership, &config.ca_key, due) {
            (Some(membership), _, _) if membership.has_authority_key => {
                let (directory, listen) = (&config.data_dir, config.listen);
                let mut names = self.tls_san.clone();
                names.extend(crate::address::ranges::api_address(&config.service_cidr));
                let shared = config.virtual_ip.as_ref().map(|it| it.address);
                setup::issue_own_credentials(directory, listen, shared, &names, &membership)?;
            }
            (_, _, None) => {}
            (_, Some(ca_key), Some(due)) => sign_again(config, ca_key, due)?,
            (_, None, Some(_)) => join::renew(&config.data_dir, &self.servers(config).await).await,
        }
        Ok(())
    }

    /// The servers of `--join`, which may be gone by now, and the voters that this server knows.
    async fn servers(&self, config: &Config) -> Vec<String> {
        let own = Files {
            ca: config.ca.clone(),
            cert: config.cert.clone(),
            key: config.key.clone(),
        };
        let asked = join::node::ask_servers(&own, &format!("https://{}", config.advertise)).await;
        let voters = asked.map_or_default(|answer| answer.voters);
        [self.join.clone(), voters].concat()
    }
}

fn sign_again(config: &Config, ca_key: &Path, due: Due) -> Result<()> {
    if matches!(due, Due::Expiring { with_authority, .. } if with_authority) {
        return Ok(());
    }
    let read = |path: &Path| {
        text_file::read_to_string(path)
            .with_context(|| format!("failed to read {}", path.display()))
    };
    let (ca, key, old) = (read(&config.ca)?, read(ca_key)?, read(&config.cert)?);
    let renewed = Authority::new(&ca, &key)
        .and_then(|authority| authority.renew_server(old.as_bytes(), Utc::now().timestamp()))
        .map_err(|why| anyhow!("failed to sign with {}: {why}", ca_key.display()))?;
    files::replace(&config.cert, renewed.as_bytes(), 0o644, |_| Ok(()))?;
    tracing::info!("renewed the server certificate");
    Ok(())
}
