//! The check of `backup verify --live` that the cluster's recovery key has been collected. With the key, it proves that to the cluster.

use std::time::Duration;

use anyhow::{Context, Result};
use archive::recovery_key::RecoveryKey;
use client::rest::Client;
use protocol::{NewRecoveryKey, RecoveryKeyRequest, RecoveryStatus, Status};
use tokio::time::{Instant, sleep};

/// The servers take a few seconds to see that the file was just moved.
const PATIENCE: Duration = Duration::from_secs(6);
const POLL: Duration = Duration::from_millis(250);

/// Why the key does not count as collected, with the remedy. `proved`: a key that has opened a trial recovery of this backup.
pub async fn objection(client: &Client, proved: Option<&RecoveryKey>) -> Result<Option<String>> {
    let mut status = recovery_status(client).await?;
    if let Some(why) = &status.uncollected_key
        && let Some(key) = proved.filter(|key| status.key_id == Some(key.id()))
    {
        let request = RecoveryKeyRequest {
            public_key: key.public_key(),
            replace: false,
        };
        let path = "/reckon/v1/recovery-key?verified=true";
        let recorded: Result<NewRecoveryKey, _> = client.post(path, &request).await;
        recorded.with_context(|| format!("{why}. Failed to record that you have the key"))?;
    }

    let deadline = Instant::now() + PATIENCE;
    while status.uncollected_key.is_some() && Instant::now() < deadline {
        sleep(POLL).await;
        status = recovery_status(client).await?;
    }
    Ok(status.uncollected_key)
}

async fn recovery_status(client: &Client) -> Result<RecoveryStatus> {
    let status: Status = client.read("/reckon/v1/status").await?;
    Ok(status.recovery.unwrap_or_default())
}
