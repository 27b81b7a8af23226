//! Compares pod addresses with the runtime's sandboxes: lists those in use, and frees the others. The runtime leaves one reserved if it
//! dies while it creates a sandbox.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use agent_network::cluster::ObjectName;
use agent_network::policy::Sandbox;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::network::cni::{CniDir, Reservation};
use crate::resources::admission::is_static_uid;
use crate::runtime::{ContainerRuntime, RuntimeError};
use crate::session::Seen;

const INTERVAL: Duration = Duration::from_secs(60);
/// A runtime need not list a sandbox before its creation has ended or timed out.
const MIN_AGE: Duration = Duration::from_secs(150);

pub(super) async fn in_use(
    runtime: Arc<dyn ContainerRuntime>,
) -> std::io::Result<Vec<(ObjectName, Sandbox)>> {
    let mut found = Vec::new();
    for (uid, pod) in runtime.list().await.map_err(std::io::Error::other)? {
        let observed = runtime.observe(&uid).await.map_err(std::io::Error::other)?;
        for sandbox in observed
            .sandboxes
            .iter()
            .filter(|it| it.ready && !it.ips.is_empty())
        {
            let sandbox = Sandbox {
                uid: uid.clone(),
                addresses: sandbox.ips.iter().flat_map(|ip| ip.parse()).collect(),
                is_static: is_static_uid(&uid),
            };
            found.push((ObjectName::new(&pod.namespace, &pod.name), sandbox));
        }
    }
    Ok(found)
}

/// Begins with the first session, and runs until the sender of `sessions` is dropped.
pub(super) async fn run(
    cni: CniDir,
    runtime: Arc<dyn ContainerRuntime>,
    mut sessions: watch::Receiver<Seen>,
) {
    let mut next = Ok(sessions.changed().await);
    while !matches!(next, Ok(Err(_))) {
        if let Err(error) = free_leaked(&cni, &*runtime).await {
            tracing::debug!(%error, "failed to look for leaked pod addresses");
        }
        next = timeout(INTERVAL, sessions.changed()).await;
    }
}

async fn free_leaked(cni: &CniDir, runtime: &dyn ContainerRuntime) -> Result<(), RuntimeError> {
    let sandboxes = runtime.sandbox_ids().await?;
    for reservation in cni.reservations() {
        let file = &reservation.file;
        if settled_holder(&reservation).is_some_and(|id| !sandboxes.contains(&id))
            && fs::remove_file(file).is_ok()
        {
            tracing::info!(file = %file.display(), "freed a pod address that no sandbox has");
        }
    }
    Ok(())
}

/// The sandbox's id, unless the reservation is new.
fn settled_holder(reservation: &Reservation) -> Option<String> {
    let sandbox = reservation.sandbox().ok()?;
    let modified = fs::metadata(&reservation.file).ok()?.modified().ok()?;
    (modified.elapsed().ok()? > MIN_AGE).then_some(sandbox)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::fake::FakeRuntime;

    #[tokio::test]
    async fn only_old_addresses_without_a_sandbox_are_freed() {
        let dir = tempfile::tempdir().unwrap();
        let cni = CniDir::open(dir.path(), None).unwrap();
        let runtime = FakeRuntime::default();
        let config = agent_protocol::cri::PodSandboxConfig {
            metadata: Some(Default::default()),
            ..Default::default()
        };
        runtime.run_sandbox(config, "").await.unwrap();
        fs::create_dir_all(dir.path().join("addresses/net")).unwrap();
        for (name, content, is_old, stays) in [
            ("10.0.0.2", "sandbox-0\r\neth0", true, true),
            ("10.0.0.3", "gone\r\neth0", true, false),
            ("10.0.0.4", "starting\r\neth0", false, true),
            ("fd00::5", "", true, false),
            ("last_reserved_ip.0", "10.0.0.4", true, true),
        ] {
            let path = dir.path().join("addresses/net").join(name);
            fs::write(&path, content).unwrap();
            if is_old {
                fs::File::open(&path)
                    .unwrap()
                    .set_modified(std::time::UNIX_EPOCH)
                    .unwrap();
            }
            free_leaked(&cni, &runtime).await.unwrap();
            assert_eq!(path.exists(), stays, "{name}");
        }
    }
}
