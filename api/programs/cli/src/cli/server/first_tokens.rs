//! Creates the first join tokens of a cluster that `--init` has founded. Each file appears only once its token is usable.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use protocol::{NewToken, TokenRequest, TokenRole};
use server::Config;

use crate::{address, files};
use client::kubeconfig::{self, ADMIN_FILE, ALIAS};
use client::rest::Client;

const POLL: Duration = Duration::from_millis(100);
const RETRY: Duration = Duration::from_secs(5);

/// Exists once the tokens were created, so that a restart does not replace tokens that expired or were deleted.
pub fn marker(data_dir: &Path) -> PathBuf {
    data_dir.join("pki/initialized")
}

/// Starts a task that waits for this server to serve.
pub fn start(config: &Config, settings: &settings::Settings) -> Result<()> {
    let data_dir = config.data_dir.clone();
    if config.joined.is_some() || marker(&data_dir).exists() {
        return Ok(());
    }
    let mut kubeconfig = kubeconfig::read(&[data_dir.join(ADMIN_FILE)])?;
    // The advertised address may work only from other machines.
    for entry in &mut kubeconfig.clusters {
        let url = format!("https://{}", address::of_listener(config.listen));
        entry.cluster.get_or_insert_default().server = Some(url);
    }
    let client = Client::new(&kubeconfig, Some(ALIAS))?;
    let url = match config.virtual_address(settings) {
        Some(address) => format!("https://{address}"),
        None => format!("https://{}", config.advertise),
    };
    tokio::spawn(tasks::finite("first-join-tokens", async move {
        while client.get("/api/v1/namespaces/default").await.is_err() {
            tokio::time::sleep(POLL).await;
        }
        while let Err(error) = create(&client, &data_dir).await {
            let error = format!("{error:#}");
            tracing::warn!(error, "failed to create the join tokens; retrying");
            tokio::time::sleep(RETRY).await;
        }
        let data_dir = data_dir.display();
        tracing::info!(
            "created the cluster; use it with: export KUBECONFIG={data_dir}/{ADMIN_FILE}"
        );
        tracing::info!(
            "to join a server, copy {data_dir}/server-token to it and run: reckon server --join {url} --token-file server-token"
        );
        tracing::info!(
            "to join an agent, copy {data_dir}/agent-token to it and run: reckon agent --server {url} --token-file agent-token"
        );
    }));
    Ok(())
}

async fn create(client: &Client, data_dir: &Path) -> Result<()> {
    for role in [TokenRole::Agent, TokenRole::Server] {
        let asked = TokenRequest {
            role,
            ttl_seconds: None,
        };
        let NewToken { token, .. } = client.post("/reckon/v1/tokens", &asked).await?;
        let path = data_dir.join(format!("{}-token", role.name()));
        files::replace(&path, format!("{token}\n").as_bytes(), 0o600, |_| Ok(()))?;
    }
    files::replace(&marker(data_dir), b"", 0o644, |_| Ok(()))
}
