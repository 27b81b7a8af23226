//! Runs the kubelet's image credential provider plugins (KEP-2133), and caches their answers. An error never quotes an answer.

mod config;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use agent_protocol::cri::AuthConfig;
use serde::Deserialize;
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::credentials::{Entry, Keyring, covers, location, repository};

const CALL_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_CACHED: usize = 1_024;
const MAX_QUOTED_BYTES: usize = 512;

#[derive(Default)]
pub struct Providers(Vec<Provider>);

struct Provider {
    config: config::Provider,
    program: PathBuf,
    /// By repository, by registry, or under the empty key, each with its expiry. It is held during a call, so that pulls share one.
    cache: Mutex<BTreeMap<String, (Instant, Keyring)>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Response {
    api_version: String,
    kind: String,
    cache_key_type: CacheKey,
    cache_duration: Option<String>,
    auth: Option<BTreeMap<String, Entry>>,
}

#[derive(Deserialize)]
enum CacheKey {
    Image,
    Registry,
    Global,
}

impl Providers {
    /// `config` is a CredentialProviderConfig, or a directory of them.
    pub fn load(config: &Path, bin_dir: &Path) -> Result<Self, String> {
        let providers = config::read(config)?.into_iter().map(|config| {
            let program = bin_dir.join(&config.name);
            match nix::unistd::access(&program, nix::unistd::AccessFlags::X_OK) {
                Ok(()) => Ok(Provider {
                    config,
                    program,
                    cache: Mutex::default(),
                }),
                Err(error) => Err(format!(
                    "cannot run the credential provider {}: {}",
                    program.display(),
                    error.desc()
                )),
            }
        });
        providers.collect::<Result<_, _>>().map(Self)
    }

    /// The credentials for an image, and the errors of the providers that gave none.
    pub async fn lookup(&self, image: &str) -> (Vec<AuthConfig>, Vec<String>) {
        let (repository, mut found, mut errors) = (repository(image), Vec::new(), Vec::new());
        for provider in &self.0 {
            if !provider
                .config
                .match_images
                .iter()
                .any(|pattern| covers(&location(pattern), &repository))
            {
                continue;
            }
            let late = |_| Err(format!("no answer within {CALL_TIMEOUT:?}"));
            match timeout(CALL_TIMEOUT, provider.lookup(&repository))
                .await
                .unwrap_or_else(late)
            {
                Ok(credentials) => found.extend(credentials),
                Err(error) => {
                    let name = &provider.config.name;
                    tracing::warn!(
                        provider = name,
                        image,
                        error,
                        "failed to get registry credentials"
                    );
                    errors.push(format!(
                        "the credential provider {name} failed; see the agent's log"
                    ));
                }
            }
        }
        (found, errors)
    }
}

impl Provider {
    async fn lookup(&self, repository: &str) -> Result<Vec<AuthConfig>, String> {
        let registry = repository.split('/').next().unwrap_or_default();
        let mut cache = self.cache.lock().await;
        cache.retain(|_, (expiry, _)| *expiry > Instant::now());
        if let Some((_, keyring)) = [repository, registry, ""]
            .iter()
            .find_map(|key| cache.get(*key))
        {
            return Ok(keyring.lookup(repository));
        }
        let response = self.call(repository).await?;
        let lifetime = config::duration(
            response
                .cache_duration
                .as_ref()
                .unwrap_or(&self.config.default_cache_duration),
        )?;
        let mut keyring = Keyring::default();
        keyring.extend(response.auth.unwrap_or_default())?;
        let (found, key) = (
            keyring.lookup(repository),
            match response.cache_key_type {
                CacheKey::Image => repository,
                CacheKey::Registry => registry,
                CacheKey::Global => "",
            },
        );
        if cache.len() < MAX_CACHED {
            cache.insert(key.to_owned(), (Instant::now() + lifetime, keyring));
        }
        Ok(found)
    }

    async fn call(&self, repository: &str) -> Result<Response, String> {
        let version = &self.config.api_version;
        let request = json!({"apiVersion": version, "kind": "CredentialProviderRequest", "image": repository});
        let mut command = Command::new(&self.program);
        command
            .args(&self.config.args)
            .envs(self.config.env.iter().map(|it| (&it.name, &it.value)));
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        let mut child = command.spawn().map_err(|error| error.to_string())?;
        if let Some(mut input) = child.stdin.take() {
            // A plugin need not read it.
            let _ = input.write_all(format!("{request}\n").as_bytes()).await;
        }
        let mut output = child
            .wait_with_output()
            .await
            .map_err(|error| error.to_string())?;
        if !output.status.success() {
            output.stderr.truncate(MAX_QUOTED_BYTES);
            return Err(format!(
                "{}: {}",
                output.status,
                String::from_utf8_lossy(&output.stderr).trim()
            ));
        }
        let response = serde_json::from_slice::<Response>(&output.stdout).ok();
        response
            .filter(|it| it.api_version == *version && it.kind == "CredentialProviderResponse")
            .ok_or_else(|| format!("its output is not a CredentialProviderResponse of {version}"))
    }
}
