//! A serving successor's marker in its predecessor's archive. It is signed, because the right to write a backup must not stop a cluster.
//!
//! It has the form of a checkpoint at revision 0, whose digest names the predecessor. No history has such a digest.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use archive::ArchiveError;
use archive::markers::Marker;
use archive::opener::Opener;
use eventstore::{Digest, Time};
use protocol::Checkpoint;
use replica::{Replica, Topic};
use security::tls::IdentityFiles;
use tokio::time::sleep;
use uuid::Uuid;

use super::WARNING_LIFETIME;
use super::greeting::Greeting;
use crate::Config;

const KIND: &str = "successor";
const INTERVAL: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// By the wall clocks of both machines. It covers a reboot of the successor.
const FRESH_MS: i64 = 10 * 60_000;

pub(super) struct Markers<'a> {
    replica: &'a Replica,
    files: IdentityFiles,
    opener: Opener,
}

fn digest(predecessor: Uuid) -> Digest {
    Digest::of(&[b"reckon successor 1\n", predecessor.as_bytes()])
}

impl<'a> Markers<'a> {
    /// None without an archive.
    pub fn of(
        replica: &'a Replica,
        config: &Config,
        settings: &settings::Settings,
    ) -> Option<Self> {
        let url = &settings.text(&settings::table::ARCHIVE)?;
        let opener = config
            .archive_store
            .clone()
            .map_or_else(|| Opener::creating_if(url, || false), Opener::fixed);
        Some(Self {
            replica,
            files: config.identity_files(),
            opener,
        })
    }

    fn now(&self) -> Time {
        Time::from_ms(self.replica.seams().clock.wall_ms() as i64)
    }

    /// Warns of any valid marker, and returns the successor of a fresh one.
    pub async fn successor(&self) -> Option<Uuid> {
        let (archive, own) = (
            self.opener.archive().await.ok()?,
            self.replica.view().cluster,
        );
        let marker = Marker::new(&archive, own, KIND)
            .read::<Checkpoint>()
            .await
            .ok()?
            .1?;
        checkpoint::verify(&marker, &std::fs::read(&self.files.ca).ok()?).ok()?;
        let time =
            Time::parse(&marker.time).filter(|_| marker.digest == digest(own).to_string())?;
        let warning = format!(
            "the cluster {} that was recovered from this one was serving at {time}. Stop one of the two; if it is gone, delete {own}/{KIND} in the archive",
            marker.cluster
        );
        self.replica
            .notices()
            .raise(Topic::Successor, warning, WARNING_LIFETIME);
        (self.now().since_ms(time).abs() < FRESH_MS).then_some(marker.cluster)
    }

    /// Never returns.
    pub async fn run(self, has_old_archive: &AtomicBool) {
        loop {
            self.replica.tick(POLL_INTERVAL).await;
            if !self.replica.node().status().leads() || !self.replica.has_reached_floor() {
                continue;
            }
            let own = Greeting::of(self.replica);
            if own.is_serving {
                if !own.replaces.is_empty()
                    && let Err(error) = self.renew(&own, has_old_archive).await
                {
                    tracing::warn!(%error, "failed to mark the predecessor's archive; retrying");
                }
                self.successor().await;
                sleep(INTERVAL).await;
            }
        }
    }

    async fn renew(
        &self,
        own: &Greeting,
        has_old_archive: &AtomicBool,
    ) -> Result<(), ArchiveError> {
        let archive = self.opener.archive().await?;
        let mut replaced = archive.clusters().await?;
        replaced.retain(|cluster| own.replaces.contains(cluster));
        has_old_archive.store(!replaced.is_empty(), Ordering::Relaxed);
        for cluster in replaced {
            let signed = security::checkpoint::sign(
                &self.files,
                (own.cluster, 0, digest(cluster)),
                self.now(),
            );
            let marker = Marker::new(&archive, cluster, KIND);
            marker
                .renew(
                    marker.read::<Checkpoint>().await?.0,
                    &signed.map_err(ArchiveError::Source)?,
                )
                .await?;
        }
        Ok(())
    }
}
