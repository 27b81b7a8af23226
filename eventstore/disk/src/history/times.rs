//! Finds the revision of a time. Calendar time can repeat or skip a range, but within one period it never decreases, so each period
//! takes a binary search.

use crate::StoreError;
use crate::history::published::Published;
use eventstore::{AmbiguousTime, Envelope, Period, Time};

/// Whether the events stamped exactly at a time belong to the result.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TimeBound {
    AtOrBefore,
    Before,
}

pub(crate) type Found = Result<Option<u64>, AmbiguousTime>;

impl Published {
    pub(crate) fn find_time(
        &self,
        bound: TimeBound,
        time: Time,
        now: Time,
    ) -> Result<Found, StoreError> {
        let (calendar, now) = (&self.view.settings.calendar, now.max(self.view.time()));
        let mut found = Vec::new();
        for period in calendar.periods(now).filter(|period| period.contains(time)) {
            found.extend(self.last_in(&period, time)?.map(|last| (period, last)));
        }
        Ok(match found[..] {
            [] if time > now => Ok(Some(self.view.revision).filter(|newest| *newest > 0)),
            [] => match calendar.before_skip(time) {
                Some(period) => Ok(self.last_in(&period, time)?),
                None => Ok(None),
            },
            [(_, last)] if bound == TimeBound::AtOrBefore => Ok(Some(last)),
            [(period, _)] => {
                let before_period = Some(period.first - 1)
                    .filter(|before| *before >= self.view.retention.horizon().max(1));
                Ok(self.last_in(&period, time.plus_ms(-1))?.or(before_period))
            }
            _ => Err(AmbiguousTime {
                time,
                revisions: found.iter().map(|(_, last)| *last).collect(),
            }),
        })
    }

    fn last_in(&self, period: &Period, time: Time) -> Result<Option<u64>, StoreError> {
        let newest = self.view.revision;
        // A database that was just loaded from a base cannot read its newest event.
        if newest > 0 && period.last >= newest && self.view.time() <= time {
            return Ok(Some(newest));
        }
        self.last_where(period.first, period.last.min(newest), |event| {
            event.time <= time
        })
    }

    /// The last retained event from `first` to `last` that `is_reached` accepts. It must accept a prefix of them.
    pub(crate) fn last_where(
        &self,
        first: u64,
        last: u64,
        is_reached: impl Fn(&Envelope) -> bool,
    ) -> Result<Option<u64>, StoreError> {
        let first = first.max(self.view.retention.horizon());
        let (mut low, mut high) = (first - 1, last);
        while low < high {
            let middle = low + (high - low).div_ceil(2);
            // For a renewal that has expired, this is the next event.
            match self.event_containing(middle)?.map(|event| event.envelope) {
                Some(event) if event.first <= high && is_reached(&event) => low = event.last,
                Some(event) => high = event.first.clamp(first, middle) - 1,
                None if middle < self.view.retention.renewals_horizon() => high = middle - 1,
                None => {
                    let what = format_args!("event {middle}");
                    return Err(self.history.corrupt(what, "record is missing"));
                }
            }
        }
        Ok((low >= first).then_some(low))
    }
}
