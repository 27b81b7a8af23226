//! Remembers which images were brought to the node by a pod's pull secret, and the credentials that the registry has accepted for them
//! (KEP-2535). Any other image has no record, and every pod may use it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::PathBuf;

use agent_protocol::cri::AuthConfig;
use base64::Engine;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::sync::Mutex;

use super::credentials::repository;
use crate::runtime::{ContainerRuntime, RuntimeError};
use crate::state_file;

/// For one image. The oldest must then be accepted again.
const MAX_GRANTS: usize = 100;

#[derive(Default)]
pub struct PrivateImages {
    file: PathBuf,
    state: Mutex<State>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct State {
    /// By image id.
    grants: BTreeMap<String, VecDeque<String>>,
    /// By the pod's uid. It is saved first, because the runtime shows the image before the pull returns, and the agent may crash.
    pulls: BTreeMap<String, Pull>,
}

#[derive(Serialize, Deserialize)]
struct Pull {
    reference: String,
    ids_before: BTreeSet<String>,
}

/// Without a credential, it is for every pod.
fn grant(reference: &str, credential: Option<&AuthConfig>) -> String {
    let parts = serde_json::json!([
        repository(reference),
        credential.map(|it| [&it.username, &it.password])
    ]);
    base64::engine::general_purpose::STANDARD.encode(Sha256::digest(parts.to_string()))
}

impl State {
    /// Makes the images private that the pulls have brought so far.
    async fn settle(&mut self, runtime: &dyn ContainerRuntime) -> Result<(), RuntimeError> {
        for pull in self.pulls.values() {
            if let Some(image) = runtime.image(&pull.reference).await?
                && !pull.ids_before.contains(&image.id)
            {
                self.grants.entry(image.id).or_default();
            }
        }
        Ok(())
    }
}

impl PrivateImages {
    pub async fn open(file: PathBuf, runtime: &dyn ContainerRuntime) -> io::Result<Self> {
        let mut state: State = state_file::load(&file)?;
        state.settle(runtime).await.map_err(io::Error::other)?;
        state.pulls.clear();
        Ok(Self {
            file,
            state: Mutex::new(state),
        })
    }

    /// Whether a pod with these credentials may use the image without asking the registry.
    pub async fn allows(
        &self,
        runtime: &dyn ContainerRuntime,
        reference: &str,
        id: &str,
        credentials: &[AuthConfig],
    ) -> Result<bool, RuntimeError> {
        let mut state = self.state.lock().await;
        state.settle(runtime).await?;
        Ok(state.grants.get(id).is_none_or(|known| {
            credentials
                .iter()
                .map(Some)
                .chain([None])
                .any(|it| known.contains(&grant(reference, it)))
        }))
    }

    /// Before a pull that may use a pod's secret.
    pub async fn begin(
        &self,
        runtime: &dyn ContainerRuntime,
        pod: &str,
        reference: &str,
    ) -> Result<(), RuntimeError> {
        let mut state = self.state.lock().await;
        state.settle(runtime).await?;
        let ids_before =
            BTreeSet::from_iter(runtime.list_images().await?.into_iter().map(|it| it.id));
        state.grants.retain(|id, _| ids_before.contains(id));
        state.pulls.insert(
            pod.to_owned(),
            Pull {
                reference: reference.to_owned(),
                ids_before,
            },
        );
        self.save(&state)
    }

    /// After every pull. One that succeeded has the pod's credential, if it used one.
    pub async fn finish(
        &self,
        runtime: &dyn ContainerRuntime,
        pod: &str,
        reference: &str,
        outcome: &Result<Option<AuthConfig>, String>,
    ) -> Result<(), RuntimeError> {
        let mut state = self.state.lock().await;
        state.settle(runtime).await?;
        let mut has_changed = state.pulls.remove(pod).is_some();
        if let Ok(credential) = outcome
            && let Some(image) = runtime.image(reference).await?
            && let Some(known) = state.grants.get_mut(&image.id)
        {
            let new = grant(reference, credential.as_ref());
            known.retain(|it| *it != new);
            known.push_front(new);
            known.truncate(MAX_GRANTS);
            has_changed = true;
        }
        if has_changed {
            self.save(&state)
        } else {
            Ok(())
        }
    }

    /// Only root may read it, because a digest lets one test guesses of a password.
    fn save(&self, state: &State) -> Result<(), RuntimeError> {
        atomic_file::write(
            &self.file,
            serde_json::json!(state).to_string().as_bytes(),
            0o600,
        )
        .map_err(|error| {
            RuntimeError::Failed(format!("failed to write {}: {error}", self.file.display()))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::fake::FakeRuntime;

    #[tokio::test]
    async fn an_image_is_private_from_the_start_of_its_pull_also_after_a_crash() {
        let (dir, runtime) = (tempfile::tempdir().unwrap(), &FakeRuntime::default());
        let open = async || {
            PrivateImages::open(dir.path().join("private"), runtime)
                .await
                .unwrap()
        };
        let login = |password: &str| AuthConfig {
            password: password.into(),
            ..AuthConfig::default()
        };
        let allowed = async |images: &PrivateImages| {
            let mut names = String::new();
            for password in ["a", "b"] {
                if images
                    .allows(runtime, "app:1", "app:1", &[login(password)])
                    .await
                    .unwrap()
                {
                    names += password;
                }
            }
            names
        };
        let images = open().await;
        assert_eq!(allowed(&images).await, "ab");
        images.begin(runtime, "pod", "app:1").await.unwrap();
        assert_eq!(
            [allowed(&images).await, allowed(&open().await).await],
            ["", ""]
        );
        for (outcome, expected) in [
            (Err("denied".to_owned()), ""),
            (Ok(Some(login("a"))), "a"),
            (Ok(None), "ab"),
        ] {
            images
                .finish(runtime, "pod", "app:1", &outcome)
                .await
                .unwrap();
            assert_eq!(allowed(&open().await).await, expected);
        }
    }
}
