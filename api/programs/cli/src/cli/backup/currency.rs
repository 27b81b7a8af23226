//! The checks of `backup verify` that a sound backup is also the right one: recent, and of the running cluster.

use std::path::PathBuf;

use anyhow::{Context, Result};
use archive::{Archive, Chains, Next, Source, branches};
use client::connection::Connection;
use client::rest::Client;
use eventstore::Time;
use eventstore_disk::backup::Segment;
use seams::{Clock, SystemClock};
use uuid::Uuid;

use super::source::ApiSource;
use crate::cli::progress::Progress;

#[derive(clap::Args)]
#[group(skip)]
pub struct CurrencyArgs {
    /// Fail if the backup's last event is older than this, such as 15m. With --live: if an event that it lacks is
    #[arg(long, value_name = "DURATION", value_parser = encoding::duration::retention_s)]
    max_age: Option<u64>,
    /// Fail unless the backup has the history of the cluster in the kubeconfig, and that cluster's recovery key has been collected
    #[arg(long, conflicts_with = "cluster")]
    live: bool,
    /// With --live, or without --backup: the kubeconfig file
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// With --live, or without --backup: the kubeconfig context to use
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
}

impl CurrencyArgs {
    pub fn connection(&self) -> Connection {
        Connection {
            kubeconfig: self.kubeconfig.clone(),
            context: self.context.clone(),
            overrides: Default::default(),
            output: None,
        }
    }

    pub async fn live_cluster(&self) -> Result<Option<Uuid>> {
        if !self.live {
            return Ok(None);
        }
        let status: protocol::Status = self
            .connection()
            .client()?
            .read("/reckon/v1/status")
            .await?;
        status
            .cluster
            .context("the server's status has no cluster id")
            .map(Some)
    }

    /// None without `--live`.
    pub fn live_client(&self) -> Result<Option<Client>> {
        if !self.live {
            return Ok(None);
        }
        Ok(Some(self.connection().client()?))
    }

    /// Why the backup is not current, if that was asked and it is not.
    pub async fn objection(
        &self,
        archive: &Archive,
        chains: &Chains,
        progress: &Progress,
    ) -> Result<Option<String>> {
        let mut since = chains.latest;
        if self.live {
            let client = &self.connection().client()?;
            let source = ApiSource { client, progress };
            match branches::continues(archive, &source).await? {
                Some(true) => {}
                Some(false) => {
                    return Ok(Some(
                        "it has another history than the running cluster".to_owned(),
                    ));
                }
                None => {
                    return Ok(Some(
                        "its end is unreadable, or older than the running cluster's history"
                            .to_owned(),
                    ));
                }
            }
            let end = chains
                .all
                .iter()
                .map(|chain| chain.last())
                .max()
                .unwrap_or_default();
            match source.segment_after(end).await? {
                Next::Segment(file) => {
                    since = Segment::read(&file)?
                        .links()
                        .find_map(|(event, _)| event)
                        .map_or(since, |event| event.time)
                }
                Next::Nothing => return Ok(None),
                Next::Pruned => {}
            }
        }
        let age_ms = Time::from_ms(SystemClock.wall_ms() as i64)
            .since_ms(since)
            .max(0) as u64;
        let exceeded = self.max_age.filter(|max| age_ms / 1_000 > *max);
        Ok(exceeded.map(|max| {
            format!("it is stale: it has nothing since {since}, which is more than {max} s ago")
        }))
    }
}
