//! Which process archives a cluster. The owner renews a marker with an id that is only in its memory, so a copy of its disk lacks it.
//!
//! A leader takes over at once from a process that has called it as a peer. Otherwise it waits until it has seen the marker unchanged
//! for 30 s, which needs no common clock. Ownership protects no file, because none is ever overwritten; it keeps copies out.

use std::collections::BTreeMap;
use std::time::Duration;

use archive_planner::OWNERSHIP_EXPIRY_S;
use replica::Replica;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use uuid::Uuid;

use crate::markers::Marker;
use crate::opener::Opener;
use crate::status::{SharedStatus, update};
use crate::{Archive, ArchiveError};

const EXPIRY: Duration = Duration::from_secs(OWNERSHIP_EXPIRY_S);
/// Another owner deletes a version two renewals after it has written it. Until then, an attempt to write that version reveals it.
const UNLISTED_FOR: Duration = Duration::from_secs(20);
/// The marker is listed after this many renewals in any case.
const MAX_UNLISTED: u32 = 60;
const MARKER: &str = "owner";

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    process: Uuid,
    server: String,
    term: u64,
    /// The owner has stopped cleanly.
    is_released: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Ownership {
    renewed: Option<Renewal>,
    /// Another owner's version of the marker, and since when it is known.
    watched: Option<(u64, Instant)>,
}

#[derive(Clone, Copy, Debug)]
struct Renewal {
    version: u64,
    term: u64,
    began: Instant,
    /// Renewals since the last listing.
    unlisted: u32,
}

impl Ownership {
    /// Takes or renews the ownership.
    pub async fn claim(
        &mut self,
        archive: &Archive,
        replica: &Replica,
        shared: &SharedStatus,
    ) -> Result<(), ArchiveError> {
        let began = Instant::now();
        let marker = Marker::new(archive, replica.view().cluster, MARKER);
        let own = Record {
            process: update(shared, |it| it.process),
            server: replica.name().to_owned(),
            term: replica.node().status().term,
            is_released: false,
        };
        let is_recent = |last: &Renewal| last.began.elapsed() < UNLISTED_FOR;
        let last = self.renewed.take().filter(is_recent);
        if let Some(last) = last.filter(|it| it.term == own.term && it.unlisted < MAX_UNLISTED)
            && marker.renew(last.version, &own).await?
        {
            // A slow write may have created a version that another owner had deleted already.
            self.renewed = is_recent(&last).then_some(Renewal {
                version: last.version + 1,
                began,
                unlisted: last.unlisted + 1,
                ..last
            });
            return Ok(());
        }
        let (version, owner) = marker.read::<Record>().await?;
        let leaders = update(shared, |it| it.reports.leaders.clone());
        if !self.may_take(version, owner.as_ref(), &own, &leaders)
            || !marker.renew(version, &own).await?
        {
            return Err(ArchiveError::Owned {
                server: owner.map_or("a server".to_owned(), |it| it.server),
                expiry_s: OWNERSHIP_EXPIRY_S,
            });
        }
        update(shared, |it| it.has_owned = true);
        self.watched = None;
        self.renewed = Some(Renewal {
            version: version + 1,
            term: own.term,
            began,
            unlisted: 0,
        });

        // Until a probe succeeds, no write relies on the condition.
        if let Err(error) = marker.probe(version + 1, &own).await {
            tracing::warn!(%error, "failed to test the archive's conditional writes; retrying");
        }
        Ok(())
    }

    /// `leaders` has the process of each server that has been this one's peer.
    fn may_take(
        &mut self,
        version: u64,
        owner: Option<&Record>,
        own: &Record,
        leaders: &BTreeMap<String, Uuid>,
    ) -> bool {
        let is_free = owner.map_or(version == 0, |it| {
            let is_predecessor =
                leaders.get(&it.server) == Some(&it.process) && it.term <= own.term;
            // A copy that has been waiting must not slip in while the owner restarts.
            it.process == own.process || is_predecessor || it.is_released && self.watched.is_none()
        });
        let watched = self
            .watched
            .filter(|(seen, _)| *seen == version)
            .unwrap_or((version, Instant::now()));
        self.watched = (!is_free).then_some(watched);
        is_free || watched.1.elapsed() >= EXPIRY
    }
}

/// For a server that has stopped, so that it need not wait at its next start.
pub async fn release(replica: &Replica, shared: &SharedStatus) -> Result<(), ArchiveError> {
    let status = update(shared, |it| it.clone());
    if !status.has_owned {
        return Ok(());
    }
    let opener = Opener::of(move || Archive::open(&status.url));
    let archive = opener.archive().await?;
    let marker = Marker::new(&archive, replica.view().cluster, MARKER);
    if let (version, Some(record)) = marker.read::<Record>().await?
        && record.process == status.process
    {
        marker
            .renew(
                version,
                &Record {
                    is_released: true,
                    ..record
                },
            )
            .await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stranger_is_replaced_only_after_it_has_stopped_renewing() {
        let record = |process, term, is_released| Record {
            process: Uuid::from_u128(process),
            server: "s1".to_owned(),
            term,
            is_released,
        };
        // Process 1 in term 5, whose last leader was process 2. Each step: seconds, the marker's version, its record, the verdict.
        for steps in [
            vec![(0, 0, None, true)],
            vec![(0, 7, Some(record(1, 4, false)), true)],
            vec![(0, 7, Some(record(2, 4, false)), true)],
            vec![(0, 7, Some(record(2, 6, false)), false)],
            vec![(0, 7, Some(record(3, 4, true)), true)],
            vec![(0, 7, None, false), (30, 7, None, true)],
            vec![
                (0, 7, Some(record(3, 4, false)), false),
                (30, 8, Some(record(3, 4, false)), false),
                (5, 9, Some(record(3, 4, true)), false),
                (30, 9, Some(record(3, 4, true)), true),
            ],
        ] {
            let mut own = Ownership::default();
            let leaders = [("s1".to_owned(), Uuid::from_u128(2))].into();
            for (seconds, version, owner, expected) in steps {
                tokio::time::advance(Duration::from_secs(seconds)).await;
                assert_eq!(
                    own.may_take(version, owner.as_ref(), &record(1, 5, false), &leaders),
                    expected,
                    "{version} {owner:?}"
                );
            }
        }
    }
}
