//! The audit backend that posts batches of events, as an `EventList`, to a service that a kubeconfig names.

use super::queue::{self, Receiver, Sender};
use crate::config::audit::AuditWebhookConfig;
use crate::remote::{Remote, RemoteError};
use apiserver::audit::Counters;
use backon::{ExponentialBuilder, Retryable};
use bytes::Bytes;
use std::time::Duration;

const MAX_RETRIES: usize = 4;
const TIMEOUT: Duration = Duration::from_secs(30);
const MAX_ANSWER_BYTES: usize = 1 << 20;
const LIST_START: &[u8] =
    br#"{"kind":"EventList","apiVersion":"audit.k8s.io/v1","metadata":{},"items":["#;

pub(super) fn start(config: &AuditWebhookConfig, counters: &Counters) -> Result<Sender, String> {
    let remote = Remote::from_kubeconfig(&config.kubeconfig)
        .map_err(|why| format!("--audit-webhook-config-file {why}"))?;
    let (sender, receiver) = queue::new("webhook", config.buffer_events, counters);
    tokio::spawn(tasks::finite(
        "audit-webhook",
        run(remote, config.clone(), receiver),
    ));
    Ok(sender)
}

async fn run(remote: Remote, config: AuditWebhookConfig, mut queue: Receiver) {
    while let Some(batch) = queue.batch(config.batch_events, config.batch_wait).await {
        let body = [LIST_START, &batch.join(&b","[..]), b"]}"].concat();
        if let Err(error) = post(&remote, body.into(), config.initial_backoff).await {
            let events = batch.len();
            tracing::warn!(%error, events, "failed to send audit events; dropping them");
            queue.failed(events);
        }
    }
}

async fn post(remote: &Remote, body: Bytes, first_delay: Duration) -> Result<(), RemoteError> {
    let backoff = ExponentialBuilder::new()
        .with_min_delay(first_delay)
        .without_max_delay()
        .with_max_times(MAX_RETRIES);
    let send = || remote.post(body.clone(), TIMEOUT, MAX_ANSWER_BYTES);
    let sent = send.retry(backoff).when(RemoteError::is_transient);
    sent.await.map(drop)
}
