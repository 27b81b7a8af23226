//! The backup that `backup list` and `backup verify` read: the one that `--backup` names, else the cluster's continuous archive.

use anyhow::{Context, Result};
use archive::Archive;
use client::connection::Connection;
use client::output::{eprint_line, escape};
use protocol::Status;
use uuid::Uuid;

pub struct Location {
    pub archive: Archive,
    /// The running cluster, if the URL is that of its archive. Other clusters may have backups there too.
    pub cluster: Option<Uuid>,
}

impl Location {
    /// Contacts the cluster only if `url` is None.
    pub async fn open(url: Option<&str>, connection: &Connection) -> Result<Self> {
        if let Some(url) = url {
            return Ok(Self {
                archive: Archive::open(url)?,
                cluster: None,
            });
        }

        let status = status(connection).await.context(
            "failed to ask the cluster for its archive; name a backup with --backup URL",
        )?;
        let archived = status.archive.context(
            "the server has no continuous archive (--archive); name a backup with --backup URL",
        )?;

        let url = archived.url;
        eprint_line(&escape(&format!("Reading the cluster's archive at {url}.")));
        let archive = Archive::open(&url).context(
            "failed to open the cluster's archive from this machine; run this on a server, or name a copy with --backup URL",
        )?;
        Ok(Self {
            archive,
            cluster: status.cluster,
        })
    }
}

async fn status(connection: &Connection) -> Result<Status> {
    Ok(connection.client()?.read("/reckon/v1/status").await?)
}
