//! Renews a running server's certificate in its file, from where the server reloads it: before it expires, and when the cluster's names change.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use chrono::Utc;
use security::authority::renewal::{self, Due};
use security::authority::{Authority, check};
use server::Config;
use server::config::SettingsSource;
use settings::table::SERVICE_CIDR;
use settings::{Section, Setting, Settings, Stored};
use tokio::time::{Instant, sleep};

use super::{Args, setup};
use crate::cli::certificate::retry_after;
use crate::cli::join::{self, Files};
use crate::files;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const NAMES_RETRY: Duration = Duration::from_secs(2);

/// The flags that the configuration does not keep.
pub struct Renewal {
    /// The certificate was given with `--cert`.
    is_given: bool,
    join: Vec<String>,
}

impl Renewal {
    pub fn of(args: &Args) -> Self {
        Self {
            is_given: args.cert.is_some(),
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
        let mut last_names = served(&config, config.settings.copy.clone());
        loop {
            sleep(CHECK_INTERVAL).await;
            let current = read();
            let [Some(ca), Some(certificate), _] = &current else {
                continue;
            };
            let names = served(&config, SettingsSource::read_copy(&config.data_dir));
            let has_new_names = names != last_names && !self.is_given;
            if current == last && !has_new_names && Instant::now() < retry_at {
                continue;
            }

            let due = renewal::due(certificate, ca, Utc::now().timestamp());
            let lacks_name = !self.is_given
                && check::first_missing_name(certificate, &names.served_names()).is_some();
            if (due.is_some() || current[0] != last[0] || has_new_names || lacks_name)
                && let Err(error) = self.renew(&config, &names, due, lacks_name).await
            {
                let error = format!("{error:#}");
                tracing::warn!(error, "failed to renew the server certificate; retrying");
            }
            // A change by the operator in the meantime still counts as one.
            last = current;
            last[1] = std::fs::read(&config.cert).ok();
            last_names = names;
            // The server that signs may not have had the new names yet.
            retry_at = Instant::now()
                + if lacks_name {
                    NAMES_RETRY
                } else {
                    retry_after(due)
                };
        }
    }

    /// `due` is None if only the names have changed, or the CA bundle, which `admin.kubeconfig` contains.
    async fn renew(
        &self,
        config: &Config,
        names: &Settings,
        due: Option<Due>,
        lacks_name: bool,
    ) -> Result<()> {
        let membership = join::known(&config.data_dir)?.filter(|_| !self.is_given);
        match (membership, &config.ca_key, due) {
            (Some(membership), Some(ca_key), _)
                if membership.has_authority_key || ca_key.ends_with("pki/ca.key") =>
            {
                setup::issue_own_credentials(&config.data_dir, config.listen, names, &membership)?;
            }
            _ if lacks_name => {
                join::request_certificate(
                    &config.data_dir,
                    &self.servers(config).await,
                    Duration::ZERO,
                )
                .await;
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

/// The settings that a certificate depends on. The running server keeps the copy current.
fn served(config: &Config, copy: Option<Stored>) -> Settings {
    let is_needed = |it: &Setting| it.section == Section::Address || *it == SERVICE_CIDR;
    let flags = config.settings.counted_flags(copy.as_ref());
    let flags = flags.only(|it| it.setting().is_some_and(is_needed));
    // None of them names a file, and the command line has checked them.
    let given = flags
        .settings(security::documents::read)
        .unwrap_or_default();
    copy.map_or_default(|it| it.inherited().only(is_needed))
        .overridden_by(&given)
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
