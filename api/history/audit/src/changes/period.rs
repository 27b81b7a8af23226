//! The period of a search that selects by the time at which a record happened.
//!
//! An access, or a mirror's change, is written some time after that. So the search goes on past the period's end, for those records alone.

use apiserver::access_log::coverage::MAX_DELAY_MS;
use apiserver::coverage::{self, Point};
use apiserver::request::RequestContext;
use apiserver::response::past_error;
use eventstore::{Envelope, Key, Time, View};
use eventstore_disk::TimeBound;
use types::error::StatusError;

use super::filter::Filter;

/// Outside its gaps, a mirror records a change within this time.
const MIRROR_DELAY_MS: i64 = 60_000;

/// The default excludes nothing.
#[derive(Clone, Copy, Default)]
pub(crate) struct Period {
    since: Option<Time>,
    until: Option<Time>,
    /// The last revision that was written up to `until`.
    on_time_to: Option<u64>,
    /// The last revision that may have happened by then. 0 without `until`.
    pub late_to: u64,
    pub has_late_changes: bool,
}

impl Period {
    pub fn of(call: &RequestContext, filter: &Filter, view: &View) -> Result<Self, StatusError> {
        if !call.query.flag("happened") {
            return Ok(Self::default());
        }
        let mut period = Self {
            since: Time::parse(call.query.text("since")),
            has_late_changes: call.registry().is_mirror(),
            ..Self::default()
        };
        let Some(until) = Time::parse(call.query.text("until")) else {
            return Ok(period);
        };
        let written_by = |time: Time| {
            let found = call.replica().find_time(TimeBound::AtOrBefore, time);
            found.map(Option::unwrap_or_default).map_err(past_error)
        };
        period.until = Some(until);
        period.on_time_to = Some(written_by(until)?);
        if !filter.access.is_empty() {
            period.late_to = written_by(until.plus_ms(MAX_DELAY_MS))?;
        }
        if period.has_late_changes {
            let gaps = coverage::gaps(view, &Key::new("", "", ""), &[[Point::Time(until); 2]]);
            let ends = gaps
                .iter()
                .map(|gap| gap.to.map_or(view.revision, |to| to.1));
            let usual = written_by(until.plus_ms(MIRROR_DELAY_MS))?;
            period.late_to = ends.fold(usual.max(period.late_to), u64::max);
        }
        period.late_to = period.late_to.min(view.revision);
        Ok(period)
    }

    pub fn is_past_end(&self, revision: u64) -> bool {
        self.on_time_to.is_some_and(|last| revision > last)
    }

    /// The end of a range, without the part that is searched only for late records.
    pub fn end_of(&self, to: u64) -> u64 {
        self.on_time_to.map_or(to, |last| last.min(to))
    }

    pub fn overlaps(&self, first: Time, last: Time) -> bool {
        self.since.is_none_or(|since| last >= since)
            && self.until.is_none_or(|until| first <= until)
    }

    /// For any event but an access.
    pub fn has(&self, event: &Envelope) -> bool {
        let is_bounded = self.since.is_some() || self.until.is_some();
        let late =
            (self.has_late_changes && is_bounded).then(|| event.cause.facts.read().source_period());
        match late.flatten() {
            Some((earliest, latest)) => self.overlaps(earliest, latest),
            None => !self.is_past_end(event.last),
        }
    }
}
