//! An archive's random id, which the log records. With it, servers tell whether one URL leads them to one place.

use std::convert::Infallible;
use std::time::Duration;

use apiserver::server_write;
use eventstore::{Intent, Key, Time, View};
use replica::membership::stored;
use replica::{Draft, Replica};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use uuid::Uuid;

use super::markers::Marker;
use super::{Archive, ArchiveError};

const MARKER: &str = "identity";
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long the status says that the archive was replaced.
const WARNING_MS: i64 = 86_400_000;

/// The hidden object `~archive/cluster`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Identity {
    cluster: Uuid,
    pub url: String,
    pub id: Uuid,
    /// When a leader found another archive, or none, at the same URL.
    replaced_ms: Option<i64>,
}

fn key() -> Key {
    Key::new(eventstore::Hidden::Archive.name(), "", "cluster")
}

impl Identity {
    /// An ancestor's does not count.
    pub fn of(view: &View) -> Option<Self> {
        stored::spec(view.get(&key())?).filter(|it: &Self| it.cluster == view.cluster)
    }

    pub fn warning(&self, now: Time) -> Option<String> {
        let at = Time::from_ms(self.replaced_ms.filter(|at| now.ms() - at < WARNING_MS)?);
        Some(format!(
            "at {at}, {} no longer had the archive that was written there, so the retained history was archived again. Check that it is mounted, and shared by all servers",
            self.url
        ))
    }
}

/// Whether the archive has this id. Only an identity that was damaged has a later version, and takes a listing.
pub(super) async fn is(archive: &Archive, cluster: Uuid, id: Uuid) -> Result<bool, ArchiveError> {
    let marker = Marker::new(archive, cluster, MARKER);
    Ok(marker.read_version(1).await? == Some(id) || marker.read().await?.1 == Some(id))
}

/// Gives the archive an id unless it has one, and records that and its URL in the log. Its other files stay as they are.
pub(super) async fn adopt(
    archive: &Archive,
    replica: &Replica,
    url: &str,
) -> Result<(), ArchiveError> {
    let cluster = replica.view().cluster;
    if let Some(recorded) = Identity::of(&replica.view()).filter(|it| it.url == url)
        && is(archive, cluster, recorded.id).await?
    {
        return Ok(());
    }
    let marker = Marker::new(archive, cluster, MARKER);
    let (version, found) = marker.read().await?;
    let id = found.unwrap_or_else(|| replica.ids().uuid_at(replica.node().clock_estimate_ms()));
    if found.is_none() && !marker.renew(version, &id).await? {
        return Err(ArchiveError::Refused(
            "another writer has just given the archive its id".to_owned(),
        ));
    }
    let plan = |view: &View| {
        let before = Identity::of(view);
        let replaced_ms = before
            .as_ref()
            .filter(|it| it.url == url)
            .map(|_| replica.now().ms());
        let put = stored::put(
            key(),
            "Archive",
            &Identity {
                cluster,
                url: url.to_owned(),
                id,
                replaced_ms,
            },
        );
        let intent = Intent::Reconcile {
            what: "record the archive's identity".into(),
        };
        before
            .is_none_or(|it| it.id != id || it.url != url)
            .then(|| Draft::objects(intent, vec![stored::unchanged(view, key())], vec![put]))
    };
    if plan(&replica.view()).is_some() {
        let request = &mut server_write::request(replica);
        let written =
            stored::write::<Infallible>(replica, request, Instant::now() + TIMEOUT, |view| {
                Ok(plan(view))
            })
            .await;
        // On a full disk the archive must go on, because pruning waits for it.
        if let Err(error) = written {
            tracing::warn!(%error, "failed to record the archive's identity; retrying");
        }
    }
    Ok(())
}
