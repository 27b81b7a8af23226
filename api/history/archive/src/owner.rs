//! Which process archives a cluster. The owner renews a marker with an id that is only in its memory, so a copy of its disk lacks it.
//!
//! A leader takes over at once from a process that has called it as a peer. Otherwise it waits until it has seen the marker unchanged
//! for [`EXPIRY`], which needs no common clock. Ownership protects no file, because none is ever overwritten; it keeps copies out.

use std::collections::BTreeMap;
use std::time::Duration;

use replica::Replica;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use uuid::Uuid;

use super::markers::Marker;
use super::status::{SharedStatus, update};
use super::{Archive, ArchiveError};

pub const EXPIRY: Duration = Duration::from_secs(30);
const RENEW_INTERVAL: Duration = Duration::from_secs(10);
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

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ownership {
    process: Option<Uuid>,
    /// The process of each server that has led this one.
    pub leaders: BTreeMap<String, Uuid>,
    /// The term and the time of the last renewal.
    renewed: Option<(u64, Instant)>,
    /// Another owner's version of the marker, and since when it is known.
    watched: Option<(u64, Instant)>,
}

impl Ownership {
    pub fn process(&mut self, replica: &Replica) -> Uuid {
        *self
            .process
            .get_or_insert_with(|| replica.ids().uuid_at(replica.node().clock_estimate_ms()))
    }

    fn may_take(&mut self, version: u64, owner: Option<&Record>, term: u64) -> bool {
        let is_free = owner.map_or(version == 0, |it| {
            let is_predecessor =
                self.leaders.get(&it.server) == Some(&it.process) && it.term <= term;
            // A copy that has been waiting must not slip in while the owner restarts.
            Some(it.process) == self.process
                || is_predecessor
                || it.is_released && self.watched.is_none()
        });
        let watched = self
            .watched
            .filter(|(seen, _)| *seen == version)
            .unwrap_or((version, Instant::now()));
        self.watched = Some(watched).filter(|_| !is_free);
        is_free || watched.1.elapsed() >= EXPIRY
    }
}

/// Takes or renews the ownership if that is due. Calls must not overlap.
pub(super) async fn claim(
    archive: &Archive,
    replica: &Replica,
    shared: &SharedStatus,
) -> Result<(), ArchiveError> {
    let (term, began) = (replica.node().status().term, Instant::now());
    let (process, renewed) = update(shared, |it| {
        (it.ownership.process(replica), it.ownership.renewed)
    });
    if renewed.is_some_and(|(of, at)| of == term && at.elapsed() < RENEW_INTERVAL) {
        return Ok(());
    }
    let marker = Marker::new(archive, replica.view().cluster, MARKER);
    let (version, owner) = marker.read::<Record>().await?;
    let own = Record {
        process,
        server: replica.name().to_owned(),
        term,
        is_released: false,
    };
    if update(shared, |it| {
        it.ownership.may_take(version, owner.as_ref(), term)
    }) && marker.renew(version, &own).await?
    {
        update(shared, |it| {
            (it.ownership.renewed, it.ownership.watched) = (Some((term, began)), None)
        });
        return Ok(());
    }
    Err(ArchiveError::Owned {
        server: owner.map_or("a server".to_owned(), |it| it.server),
        expiry_s: EXPIRY.as_secs(),
    })
}

/// For a server that has stopped, so that it need not wait at its next start.
pub async fn release(replica: &Replica, shared: &SharedStatus) -> Result<(), ArchiveError> {
    let (url, own) = update(shared, |it| (it.url.clone(), it.ownership.clone()));
    if own.renewed.is_none() {
        return Ok(());
    }
    let archive = super::opener::Opener::of(move || Archive::open(&url))
        .archive()
        .await?;
    let marker = Marker::new(&archive, replica.view().cluster, MARKER);
    if let (version, Some(record)) = marker.read::<Record>().await?
        && Some(record.process) == own.process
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
            let mut own = Ownership {
                process: Some(Uuid::from_u128(1)),
                leaders: [("s1".to_owned(), Uuid::from_u128(2))].into(),
                ..Ownership::default()
            };
            for (seconds, version, owner, expected) in steps {
                tokio::time::advance(Duration::from_secs(seconds)).await;
                assert_eq!(
                    own.may_take(version, owner.as_ref(), 5),
                    expected,
                    "{version} {owner:?}"
                );
            }
        }
    }
}
