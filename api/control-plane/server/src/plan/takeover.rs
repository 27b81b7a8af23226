//! The plan of an import: what the controllers would do to a cluster that they see for the first time.

use super::sandbox::Sandbox;
use apiserver::registry::Registry;
use eventstore::{Key, Object};
use reconcilers::{World, all_indexes};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The unfinished pods and the volume claims that would be deleted. Fails with the bound that the plan reached.
pub async fn losses(registry: &Registry) -> Result<Vec<Key>, String> {
    while registry.view().get(&World::config_key()).is_none() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    seams::blocking(|| {
        let before = registry.view();
        let mut sandbox = Sandbox::new(
            registry,
            before.clone(),
            World::from_view(&before, &all_indexes()),
        );
        sandbox.resync();
        let is_lost = |old: &Object| {
            sandbox
                .view()
                .get(&old.key)
                .is_none_or(|new| new.uid() != old.uid() || new.is_terminating())
                && !old.is_terminating()
                && !matches!(
                    old.to_value()["status"]["phase"].as_str(),
                    Some("Succeeded" | "Failed")
                )
        };
        let objects = before
            .list("pods", None)
            .chain(before.list("persistentvolumeclaims", None));
        let lost = Vec::from_iter(objects.filter(|it| is_lost(it)).map(|it| it.key.clone()));
        sandbox
            .incomplete
            .filter(|_| lost.is_empty())
            .map_or(Ok(lost), Err)
    })
}
