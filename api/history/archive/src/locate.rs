//! Finds the event that a moment names by reading one segment, so that a load can end there.

use super::chain::read_segment;
use super::{Archive, ArchiveError, Chain, Chains, Moment, StoredFile};
use eventstore::{Digest, Envelope, EventKind, Time};
use uuid::Uuid;

/// The last revision of the event that `moment` names. A time after the archive's end names that end.
pub async fn revision_at(
    archive: &Archive,
    cluster: Uuid,
    moment: Moment,
) -> Result<u64, ArchiveError> {
    let moment = moment.resolve(archive, cluster).await?;
    let newest = Chains::from_latest_base(archive, cluster, Moment::End).await?;
    let moment = match moment {
        Moment::Time(time) if time > newest.latest => Moment::End,
        moment => moment,
    };
    let chains = if newest.holding(moment).is_ok() {
        newest
    } else {
        Chains::from_latest_base(archive, cluster, moment).await?
    };
    chains.holding(moment)?.revision_at(archive, moment).await
}

impl Chain {
    /// The last revision of the event that `moment` names. The chain must contain the moment.
    pub(super) async fn revision_at(
        &self,
        archive: &Archive,
        moment: Moment,
    ) -> Result<u64, ArchiveError> {
        match moment {
            Moment::End => Ok(self.last()),
            Moment::Revision(revision) => self.end_of_event(archive, revision).await,
            Moment::Time(time) => self.last_revision_at(archive, time).await,
        }
    }

    async fn end_of_event(&self, archive: &Archive, revision: u64) -> Result<u64, ArchiveError> {
        let base = self.base.as_ref().map(|base| base.head.beginning.revision);
        if let Some(base) = base.filter(|base| revision <= *base) {
            return Ok(base);
        }
        let mut segments = self.segments.iter();
        let Some((file, _)) = segments.find(|(_, head)| head.last >= revision) else {
            return Ok(self.last());
        };
        let mut events = envelopes(archive, file).await?.into_iter();
        match events.find(|(event, _)| event.last >= revision) {
            // An expired renewal.
            Some((event, _)) if event.first > revision => Ok(revision),
            Some((event, _)) if is_restore(&event) && revision < event.last => {
                Err(lost(&format!("revision {revision}"), &event))
            }
            Some((event, _)) => Ok(event.last),
            None => Ok(self.last()),
        }
    }

    async fn last_revision_at(&self, archive: &Archive, time: Time) -> Result<u64, ArchiveError> {
        let mut previous = self.begins();
        for (file, head) in &self.segments {
            if head.time <= time {
                previous = Some(head.time);
                continue;
            }
            for (event, _) in envelopes(archive, file).await? {
                if event.time <= time {
                    previous = Some(event.time);
                } else if previous.is_none() {
                    let time = time.milli();
                    let why = format!("the archive has nothing from before {time}");
                    return Err(ArchiveError::Refused(why));
                } else if is_restore(&event) && previous < Some(time) {
                    return Err(lost(&time.milli(), &event));
                } else {
                    return Ok(event.first - 1);
                }
            }
        }
        Ok(self.last())
    }
}

/// Each event of a segment, with the digest of the history up to it.
pub(super) async fn envelopes(
    archive: &Archive,
    file: &StoredFile,
) -> Result<Vec<(Envelope, Digest)>, ArchiveError> {
    let segment = read_segment(archive, file).await?;
    let events = segment.links().map(|(envelope, digest)| {
        let unreadable =
            || ArchiveError::Refused(format!("{}: failed to read an event", file.name));
        Ok((envelope.ok_or_else(unreadable)?, digest))
    });
    events.collect()
}

pub(super) fn is_restore(event: &Envelope) -> bool {
    matches!(event.happened, EventKind::Restored { .. })
}

pub(super) fn lost(moment: &str, restore: &Envelope) -> ArchiveError {
    ArchiveError::Refused(format!(
        "the state at {moment} is lost: this cluster was restored from a history that ended at revision {}",
        restore.first - 1
    ))
}
