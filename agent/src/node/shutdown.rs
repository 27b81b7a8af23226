//! Graceful node shutdown (KEP-2000, KEP-2712): delays the machine's shutdown with a lock from logind, and meanwhile stops the pods,
//! those of lower priority first.

mod logind;
#[cfg(test)]
mod tests;

use std::io;
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use tokio::time::{sleep, timeout};

use crate::resources::admission::CRITICAL_PRIORITY;
pub(crate) use logind::Logind;

/// The wait after logind or the bus has failed.
const RETRY: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time that the last statuses get to reach a server, after all periods.
const REPORT_TIME: Duration = Duration::from_secs(1);

/// The time that pods get whose priority is at least this, and below that of the next period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Period {
    pub priority: i64,
    pub grace_s: u32,
}

impl Period {
    /// The kubelet's two periods: `critical_s` of `total_s` are for critical pods. None for a total of 0, which turns the feature off.
    pub fn regular_and_critical(total_s: u32, critical_s: u32) -> Result<Vec<Self>, String> {
        let Some(regular_s) = total_s.checked_sub(critical_s) else {
            return Err(format!(
                "the period for critical pods ({critical_s} s) is longer than the whole period ({total_s} s)"
            ));
        };
        let periods = [(0, regular_s), (CRITICAL_PRIORITY, critical_s)];
        let periods = periods.map(|(priority, grace_s)| Self { priority, grace_s });
        Ok(periods.into_iter().filter(|_| total_s > 0).collect())
    }
}

/// What a shutdown does to the node. Tests have a second implementation.
#[async_trait]
pub(crate) trait Node: Send + Sync {
    /// Makes the node not ready, rejects new pods from now on, and returns the pods that run.
    async fn begin_shutdown(&self) -> Vec<Box<dyn RunningPod>>;
    async fn cancel_shutdown(&self);
}

pub(crate) trait RunningPod: Send + Sync {
    fn priority(&self) -> i64;
    /// Within the shorter of this and the pod's own grace period.
    fn terminate(&self, grace_s: u32);
    fn has_stopped(&self) -> bool;
}

/// Runs until the task is dropped, which releases the lock.
pub(crate) async fn run(mut periods: Vec<Period>, logind: Logind, node: impl Node) {
    periods.sort_by_key(|period| period.priority);
    let (mut is_shutting_down, mut logged) = (false, String::new());
    loop {
        let Err(error) = follow(&periods, &logind, &node, &mut is_shutting_down).await;
        if logged != error.to_string() {
            tracing::error!(%error, "failed to watch for a shutdown of the machine; retrying");
            logged = error.to_string();
        }
        sleep(RETRY).await;
    }
}

async fn follow(
    periods: &[Period],
    logind: &Logind,
    node: &impl Node,
    is_shutting_down: &mut bool,
) -> io::Result<std::convert::Infallible> {
    let total_s = periods.iter().map(|period| u64::from(period.grace_s)).sum();
    let needed = Duration::from_secs(total_s) + REPORT_TIME;
    let mut signals = logind.watch().await?;
    let mut lock = None;
    loop {
        let is_preparing = logind.is_preparing_for_shutdown().await?;
        if is_preparing && !*is_shutting_down {
            tracing::info!("the machine is shutting down; stopping the pods");
            stop_pods(periods, node.begin_shutdown().await).await;
            sleep(REPORT_TIME).await;
            lock = None;
        } else if !is_preparing && *is_shutting_down {
            tracing::info!("the shutdown was cancelled");
            node.cancel_shutdown().await;
        }
        *is_shutting_down = is_preparing;
        if !is_preparing && lock.is_none() {
            if let Err(error) = logind.allow_delay(needed).await {
                tracing::warn!(%error, "failed to raise logind's InhibitDelayMaxSec; a shutdown may cut the pods' grace periods short");
            }
            lock = Some(logind.inhibit().await?);
        }
        let closed = || io::Error::other("the system bus closed the connection");
        signals
            .next()
            .await
            .ok_or_else(closed)?
            .map_err(io::Error::other)?;
    }
}

/// `periods` is sorted. A group that stops early does not use up its period.
async fn stop_pods(periods: &[Period], pods: Vec<Box<dyn RunningPod>>) {
    let group_of = |priority: i64| {
        let above = periods.partition_point(|period| period.priority <= priority);
        above.saturating_sub(1)
    };
    for (index, period) in periods.iter().enumerate() {
        let group = pods.iter().filter(|pod| group_of(pod.priority()) == index);
        let group = Vec::from_iter(group);
        group.iter().for_each(|pod| pod.terminate(period.grace_s));
        let stopped = async {
            while !group.iter().all(|pod| pod.has_stopped()) {
                sleep(POLL_INTERVAL).await;
            }
        };
        let grace = Duration::from_secs(period.grace_s.into());
        if timeout(grace, stopped).await.is_err() {
            tracing::warn!(
                priority = period.priority,
                "pods did not stop within their shutdown period"
            );
        }
    }
}
