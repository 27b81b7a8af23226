//! Asks drivers how full their published volumes are.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_protocol::plugins::csi::{Capability, NodeGetVolumeStatsRequest, VolumeUsage};
use futures::future::join_all;
use tokio::time::timeout;

use super::Csi;
use super::records::{Phase, Record};
use crate::unix_grpc::{describe, within};

/// Short, because a request for metrics waits.
const TIMEOUT: Duration = Duration::from_secs(2);

impl Csi {
    /// By the pod's uid and the volume's name. A volume is missing if its driver lacks the call, or fails.
    pub async fn volume_stats(&self) -> BTreeMap<(String, String), Vec<VolumeUsage>> {
        let records = self
            .records
            .matching(|record| record.phase == Phase::Published);
        let calls = records.into_iter().map(|record| async move {
            let answer = timeout(TIMEOUT, self.stats_of(&record))
                .await
                .unwrap_or_else(|late| Err(late.to_string()));
            let log = |error: &String| {
                tracing::debug!(
                    volume = record.spec_name,
                    error,
                    "failed to get a volume's usage"
                )
            };
            let usage = answer
                .inspect_err(log)
                .ok()
                .filter(|usage| !usage.is_empty())?;
            Some(((record.pod_uid, record.name), usage))
        });
        join_all(calls).await.into_iter().flatten().collect()
    }

    async fn stats_of(&self, record: &Record) -> Result<Vec<VolumeUsage>, String> {
        let mut client = self.drivers.client(&record.driver).await?;
        if !client.capabilities.contains(&Capability::GetVolumeStats) {
            return Ok(Vec::new());
        }
        let request = NodeGetVolumeStatsRequest {
            volume_id: record.handle.clone(),
            volume_path: record.target.display().to_string(),
            staging_target_path: record
                .staging
                .clone()
                .unwrap_or_default()
                .display()
                .to_string(),
        };
        let answer = client
            .node
            .node_get_volume_stats(within(request, TIMEOUT))
            .await;
        Ok(answer
            .map_err(|status| describe(&status))?
            .into_inner()
            .usage)
    }
}
