//! Expiry of renewals: removes the version and the event of each renewal that another renewal replaced before their horizon.
//!
//! So every other change of a Lease stays, with the last renewal before it, and so does the current version.

use crate::StoreError;
use crate::history::database::{History, Recorded};
use crate::history::layout;
use crate::history::published::Published;
use crate::history::record::seal_number;
use eventstore::{Key, LEASES, encode};
use seams::{Batch, Order};
use std::sync::atomic::Ordering;

#[derive(Default)]
pub(crate) struct Expired {
    /// The number of events scanned.
    pub events: u64,
    pub records: u64,
    pub more: bool,
}

/// Plans one step over about `limit` changes. The caller writes the batch.
pub(crate) fn expire(
    published: &Published,
    limit: usize,
    batch: &mut Batch,
) -> Result<Expired, StoreError> {
    let (history, retention) = (&published.history, &published.view.retention);
    let to = retention.renewals_horizon().saturating_sub(1);
    let to = to.min(published.view.revision);
    if to == 0 {
        return Ok(Expired::default());
    }
    let from = (expired_up_to(history)? + 1).max(retention.horizon());
    if from > to {
        return Ok(Expired::default());
    }
    let events = history.next_events(from, to, limit)?;
    let mut records = 0;
    let leases = retention.horizon_of(LEASES);
    for event in events.iter().filter(|event| event.envelope.is_renewal()) {
        for record in event.envelope.happened.changes() {
            // A Lease's state at a horizon may be its only version up to there.
            let is_state = record.before < leases && leases <= record.revision;
            if record.before < retention.horizon() || is_state {
                continue;
            }
            let disk_key = layout::event(record.before);
            if let Some(value) = history.disk.get(&disk_key)?
                && history.read_event(&disk_key, &value)?.envelope.is_renewal()
            {
                batch.delete(disk_key);
                batch.delete(layout::version(&record.key, record.before));
                records += 2;
            }
        }
    }
    let reached = events.last().map_or(to, Recorded::revision);
    let value = seal_number(layout::EXPIRED_UP_TO, reached);
    batch.put(layout::EXPIRED_UP_TO, value);
    Ok(Expired {
        events: events.len() as u64,
        records,
        more: reached < to,
    })
}

/// The last revision that expiry has visited.
pub(crate) fn expired_up_to(history: &History) -> Result<u64, StoreError> {
    history.number(layout::EXPIRED_UP_TO, "progress of expiry")
}

impl History {
    /// Whether a revision that has no event may be an expired renewal. Ask after the read, because the horizon moves before expiry does.
    pub fn may_have_expired(&self, revision: u64) -> bool {
        revision < self.renewals_horizon.load(Ordering::SeqCst)
    }

    /// Whether a version that is missing may be an expired renewal.
    pub fn may_be_expired_version(&self, key: &Key, revision: u64) -> bool {
        key.resource == LEASES && self.may_have_expired(revision)
    }
}

impl Published {
    /// The event that stands for an expired renewal, at a revision that has no event. `None` if no renewal can be missing there.
    pub fn expired_renewal(&self, revision: u64) -> Result<Option<Recorded>, StoreError> {
        let history = &self.history;
        if !history.may_have_expired(revision)
            || revision > self.view.revision
            || !self.reaches_horizon(revision + 1)?
        {
            return Ok(None);
        }
        let earlier = layout::events(0, revision);
        let Some((disk_key, value)) = history.disk.scan(&earlier, Order::Descending, 1)?.pop()
        else {
            return Ok(None);
        };
        let previous = history.read_event(&disk_key, &value)?;
        let envelope = previous.envelope.expired_renewal_at(revision);
        Ok(Some(Recorded {
            encoded: encode(&envelope).into(),
            envelope,
            digest: previous.digest,
        }))
    }

    /// Whether this revision is retained, or is part of the event that contains the horizon.
    fn reaches_horizon(&self, revision: u64) -> Result<bool, StoreError> {
        let horizon = self.view.retention.horizon();
        if revision >= horizon {
            return Ok(true);
        }
        let oldest = self.history.event_containing(horizon, self.view.revision)?;
        Ok(oldest.is_some_and(|event| event.envelope.first <= revision))
    }
}
