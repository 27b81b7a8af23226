//! Frees disk space that no running pod needs: unused images periodically, and under disk pressure also the remains of ended pods.
//!
//! A running pod's worker removes its own old containers, and keeps the last dead one of each name for `kubectl logs --previous`.

mod images;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};

use crate::pods::worker::{NodeContext, View};
use crate::resources::config::ImageGcConfig;
use crate::resources::host;
use crate::runtime::RuntimeError;
use images::Ledger;

const COLLECT_INTERVAL: Duration = Duration::from_secs(300);
/// How long a reclaim waits for ended pods' containers to go, which keep their images in use.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);
const REMOVAL_POLL: Duration = Duration::from_millis(200);

/// Asks the collector to free all that it can.
pub struct Reclaimer(mpsc::Sender<oneshot::Sender<()>>);

impl Reclaimer {
    /// The receiver completes when the reclaim is over, or at once if another one is already waiting.
    pub fn request(&self) -> oneshot::Receiver<()> {
        let (done, finished) = oneshot::channel();
        let _ = self.0.try_send(done);
        finished
    }
}

pub struct Collector {
    context: Arc<NodeContext>,
    config: ImageGcConfig,
    /// On the images' file system.
    image_dir: PathBuf,
    ledger: Ledger,
    requests: mpsc::Receiver<oneshot::Sender<()>>,
}

impl Collector {
    pub fn new(
        context: Arc<NodeContext>,
        config: ImageGcConfig,
        image_dir: PathBuf,
    ) -> (Self, Reclaimer) {
        let (reclaimer, requests) = mpsc::channel(1);
        let collector = Collector {
            context,
            config,
            image_dir,
            ledger: Ledger::default(),
            requests,
        };
        (collector, Reclaimer(reclaimer))
    }

    /// Runs until the task is dropped.
    pub async fn run(mut self) {
        // Images that are there at the start count as old.
        let mut outcome = self.update_ledger().await;
        let mut periodic = interval_at(Instant::now() + COLLECT_INTERVAL, COLLECT_INTERVAL);
        periodic.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            if let Err(error) = outcome {
                tracing::warn!(%error, "failed to collect unused images");
                self.context
                    .node_event("Warning", "ImageGCFailed", error.to_string());
            }
            outcome = tokio::select! {
                _ = periodic.tick() => self.collect().await,
                Some(done) = self.requests.recv() => {
                    let outcome = self.reclaim().await;
                    let _ = done.send(());
                    outcome
                }
            };
        }
    }

    /// Removes images above the maximum age, and then, if the disk is over the high threshold, enough to reach the low one.
    async fn collect(&mut self) -> Result<(), RuntimeError> {
        self.update_ledger().await?;
        let disk = host::filesystem(&self.image_dir).unwrap_or_default().bytes;
        let wanted = images::bytes_to_free(disk, &self.config);
        let freed = self.remove_images(wanted).await?;
        if freed < wanted {
            let message = images::shortfall_message(disk, freed);
            self.context
                .node_event("Warning", "FreeDiskSpaceFailed", message);
        }
        Ok(())
    }

    async fn reclaim(&mut self) -> Result<(), RuntimeError> {
        let has_remains =
            |view: &&Arc<View>| view.handle.is_terminated() && !view.observed.sandboxes.is_empty();
        for view in self.context.pod_views().iter().filter(has_remains) {
            view.handle.free_disk();
        }
        let deadline = Instant::now() + REMOVAL_TIMEOUT;
        while Instant::now() < deadline
            && self
                .context
                .pod_views()
                .iter()
                .any(|view| has_remains(&view))
        {
            sleep(REMOVAL_POLL).await;
        }
        let kept = self.context.kept_logs_dir.clone();
        let _ = tokio::task::spawn_blocking(move || crate::runtime::logs::kept::clear(&kept)).await;
        self.update_ledger().await?;
        self.remove_images(u64::MAX).await.map(drop)
    }

    /// An image is in use if any container was made from it, or a pod that has not ended names it.
    async fn update_ledger(&mut self) -> Result<(), RuntimeError> {
        let runtime = &self.context.runtime;
        let stored = runtime.list_images().await?;
        let mut in_use = runtime.images_in_use().await?;
        let mut named = BTreeSet::new();
        for view in self.context.pod_views() {
            let spec = &view.pod.spec;
            if !view.handle.is_terminated() {
                named.extend(spec.all_containers().map(|one| one.image.clone()));
                let volumes = spec.volumes.iter().filter_map(|one| one.image.as_ref());
                named.extend(volumes.map(|image| image.reference.clone()));
            }
        }
        for reference in named {
            // A malformed reference fails, and names no image.
            let image = match runtime.image(&reference).await {
                Err(error @ RuntimeError::Unavailable(_)) => return Err(error),
                found => found.ok().flatten(),
            };
            in_use.extend(image.map(|image| image.id));
        }
        self.ledger.update(&stored, &in_use, Instant::now());
        Ok(())
    }

    /// Returns the bytes freed. An image that cannot be removed does not keep the others.
    async fn remove_images(&self, wanted_bytes: u64) -> Result<u64, RuntimeError> {
        let (mut freed, mut failure) = (0u64, None);
        for image in self.ledger.removable(&self.config, Instant::now()) {
            if freed >= wanted_bytes && !image.expired {
                continue;
            }
            match self.context.runtime.remove_image(&image.id).await {
                Ok(()) => {
                    tracing::info!(
                        image = image.id,
                        bytes = image.size_bytes,
                        "removed an unused image"
                    );
                    freed = freed.saturating_add(image.size_bytes);
                }
                Err(error) => failure = Some(error),
            }
        }
        failure.map_or(Ok(freed), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::config::ResourcesConfig;
    use crate::runtime::fake::FakeRuntime;

    #[tokio::test(start_paused = true)]
    async fn images_are_removed_until_enough_is_free() {
        let (dir, runtime) = (
            tempfile::tempdir().unwrap(),
            Arc::new(FakeRuntime::default()),
        );
        ["a", "b", "c"]
            .iter()
            .for_each(|name| runtime.store_image(name, 10));
        let context = Arc::new(NodeContext::for_tests(runtime.clone(), dir.path()));
        let config = ResourcesConfig::default().image_gc;
        let (mut collector, _) = Collector::new(context, config, dir.path().into());
        collector.update_ledger().await.unwrap();
        assert_eq!(collector.remove_images(0).await, Ok(0));
        assert_eq!(collector.remove_images(11).await, Ok(20));
        assert_eq!(runtime.calls(), ["remove image a", "remove image b"]);
    }
}
