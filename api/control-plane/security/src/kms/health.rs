//! Polls a KMS plugin's status for the readiness check.

use super::KmsClient;
use apiserver::ReadinessCheck;
use apiserver::secrets::KeyWrapper;
use replica::Replica;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::AbortHandle;

/// As long as Kubernetes caches a good and a bad status.
const HEALTHY_INTERVAL: Duration = Duration::from_secs(20);
const UNHEALTHY_INTERVAL: Duration = Duration::from_secs(3);

/// The last result. Cheap to clone.
#[derive(Clone)]
pub struct KmsHealth(watch::Receiver<Option<String>>);

impl KmsHealth {
    pub fn start(client: KmsClient, background: &mut Vec<AbortHandle>) -> Self {
        let (sender, receiver) = watch::channel(Some("no status yet".to_owned()));
        background.push(tasks::spawn("kms-health", poll(client, sender)));
        Self(receiver)
    }

    pub fn readiness(self) -> ReadinessCheck {
        ReadinessCheck {
            name: "kms-providers",
            fault: Arc::new(move |_: &Replica| self.fault()),
        }
    }

    /// None if the plugin is healthy.
    pub fn fault(&self) -> Option<String> {
        self.0.borrow().clone()
    }
}

async fn poll(client: KmsClient, fault: watch::Sender<Option<String>>) {
    loop {
        let interval = match client.key_id().await {
            Ok(_) => {
                fault.send_replace(None);
                HEALTHY_INTERVAL
            }
            Err(error) => {
                if fault.send_replace(Some(error.clone())).as_ref() != Some(&error) {
                    tracing::warn!(error, "failed to get the KMS plugin's status");
                }
                UNHEALTHY_INTERVAL
            }
        };
        tokio::time::sleep(interval).await;
    }
}
