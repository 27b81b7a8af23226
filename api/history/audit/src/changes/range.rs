//! The revisions that a search still has to scan, from `since`, `until` and `before` or from a continue token.
//!
//! A time is found by binary search, so no event outside the range is scanned.

use super::request::Search;
use crate::coverage::time_of;
use crate::query::check_not_far_ahead;
use apiserver::request::RequestContext;
use apiserver::response::past_error;
use eventstore::{Time, View};
use eventstore_disk::{ReadError, TimeBound};
use replica::Replica;
use types::error::StatusError;

/// An inclusive range; it is empty if `from > to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Revisions {
    /// 0 stands for the oldest retained revision, which may advance between pages.
    pub from: u64,
    pub to: u64,
}

enum Bound {
    Revision(u64),
    Time(Time),
}

impl Revisions {
    pub fn of(call: &RequestContext, search: &Search, view: &View) -> Result<Self, StatusError> {
        let replica = call.replica();
        let (since, until) = (bound(call, "since")?, bound(call, "until")?);
        let before = bound(call, "before")?;
        for bound in [&since, &until] {
            if let Some(Bound::Revision(revision)) = bound {
                check_not_far_ahead(*revision, view.revision)?;
            }
        }
        if search.follow && (until.is_some() || before.is_some()) {
            let message = "follow has no end; remove until and before";
            return Err(StatusError::bad_request(message));
        }
        let token = call.query.text("continue");
        if !token.is_empty() {
            let mut rest = Self::from_token(token)?;
            if search.follow || rest.to > view.revision {
                rest.to = view.revision;
            }
            return Ok(rest);
        }
        let is_reversed = match (&since, &until) {
            (Some(Bound::Revision(since)), Some(Bound::Revision(until))) => since > until,
            (Some(Bound::Time(since)), Some(Bound::Time(until))) => {
                since > until && !view.settings.calendar.has_stepped_back()
            }
            _ => false,
        };
        if is_reversed {
            return Err(StatusError::bad_request("since is later than until"));
        }
        let pruned = |name: &str, error: ReadError| match error {
            ReadError::Compacted { horizon, .. } => before_horizon(replica, name, horizon),
            other => past_error(other),
        };
        let from = match since {
            Some(since) => start(replica, &since).map_err(|error| pruned("since", error))?,
            None if search.follow => view.revision + 1,
            None => 0,
        };
        let mut to = view.revision;
        if let Some(until) = until {
            to = to.min(end(replica, &until).map_err(|error| pruned("until", error))?);
            to = to.max(search.period.late_to);
        }
        if let Some(before) = before {
            let start = start(replica, &before).map_err(|error| pruned("before", error))?;
            to = to.min(start - 1);
        }
        Ok(Self { from, to })
    }

    pub fn is_empty(self) -> bool {
        self.from.max(1) > self.to
    }

    pub fn contains(self, revision: u64) -> bool {
        (self.from..=self.to).contains(&revision)
    }

    /// Every server reads it alike, so a client may fail over between pages.
    pub fn token(self) -> String {
        format!("{}-{}", self.from, self.to)
    }

    fn from_token(token: &str) -> Result<Self, StatusError> {
        let parsed = token.split_once('-').and_then(|(from, to)| {
            let (from, to) = (from.parse().ok()?, to.parse().ok()?);
            Some(Self { from, to })
        });
        parsed.ok_or_else(|| StatusError::bad_request(format!("invalid continue token {token:?}")))
    }
}

/// 410 for a search that reaches into pruned history. `what` is the part of the request that does.
pub(super) fn before_horizon(replica: &Replica, what: &str, horizon: u64) -> StatusError {
    let time = time_of(replica.store(), horizon).milli();
    StatusError::expired(format!(
        "{what} lies before the horizon {horizon}: history before {time} has been pruned; search from revision {horizon} or later"
    ))
}

fn bound(call: &RequestContext, name: &str) -> Result<Option<Bound>, StatusError> {
    let text = call.query.text(name);
    if text.is_empty() {
        return Ok(None);
    }
    let revision = text.parse().ok().map(Bound::Revision);
    match revision.or_else(|| Time::parse(text).map(Bound::Time)) {
        Some(bound) => Ok(Some(bound)),
        None => Err(StatusError::bad_request(format!(
            "{name} must be a revision (1207) or an RFC 3339 time (2026-11-21T08:00:00Z), not {text:?}"
        ))),
    }
}

/// The first revision of the first event at or after a bound; at least 1.
fn start(replica: &Replica, bound: &Bound) -> Result<u64, ReadError> {
    let store = replica.store();
    match *bound {
        Bound::Time(time) => Ok(replica.find_time(TimeBound::Before, time)?.unwrap_or(0) + 1),
        Bound::Revision(revision) => {
            let first = store.recorded_at(revision)?;
            let first = first.map_or(revision, |event| event.envelope.first.min(revision));
            Ok(first.max(store.horizon()).max(1))
        }
    }
}

/// The last revision of the last event at or before a bound; 0 if there is none.
fn end(replica: &Replica, bound: &Bound) -> Result<u64, ReadError> {
    let store = replica.store();
    match *bound {
        Bound::Time(time) => Ok(replica.find_time(TimeBound::AtOrBefore, time)?.unwrap_or(0)),
        Bound::Revision(revision) => {
            let event = store.recorded_at(revision)?;
            let event = event.filter(|event| event.envelope.first <= revision);
            Ok(event.map_or(revision, |event| event.revision()))
        }
    }
}
