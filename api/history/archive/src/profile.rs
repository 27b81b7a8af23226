//! The credentials of `AWS_PROFILE`. The AWS CLI resolves them, because a profile may name keys, a role, a process or an SSO session.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use serde::Deserialize;
use tokio::process::Command;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// The CLI renews credentials at least ten minutes before they expire.
const REUSE: Duration = Duration::from_secs(300);
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Profile {
    cli: PathBuf,
    cached: Mutex<Option<(Instant, Arc<AwsCredential>)>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Exported {
    access_key_id: String,
    secret_access_key: String,
    session_token: Option<String>,
}

impl Profile {
    pub fn find() -> Option<Self> {
        Some(Self {
            cli: which::which("aws").ok()?,
            cached: Mutex::default(),
        })
    }

    async fn export(&self) -> Result<Exported, Box<dyn std::error::Error + Send + Sync>> {
        let mut command = Command::new(&self.cli);
        command
            .args(["configure", "export-credentials", "--format", "process"])
            .kill_on_drop(true);
        let output = timeout(TIMEOUT, command.output()).await??;
        if output.status.success() {
            Ok(serde_json::from_slice(&output.stdout)?)
        } else {
            Err(String::from_utf8_lossy(&output.stderr).trim().into())
        }
    }
}

#[async_trait]
impl CredentialProvider for Profile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut cached = self.cached.lock().await;
        if let Some((_, credential)) = cached.as_ref().filter(|(at, _)| at.elapsed() < REUSE) {
            return Ok(credential.clone());
        }
        let exported = self
            .export()
            .await
            .map_err(|source| object_store::Error::Generic {
                store: "AWS_PROFILE",
                source,
            })?;
        let credential = AwsCredential {
            key_id: exported.access_key_id,
            secret_key: exported.secret_access_key,
            token: exported.session_token,
        };
        Ok(cached
            .insert((Instant::now(), Arc::new(credential)))
            .1
            .clone())
    }
}
