//! Times in an archive whose cluster has stepped its clock.
//!
//! The other lookups compare a time with the files' headers, which needs times that never decrease. So a time that a step affects is
//! replaced by its revision first.

use super::chains::MAX_SCANS;
use super::locate::{envelopes, is_restore, lost};
use super::{Archive, ArchiveError, Chain, Chains, Moment};
use eventstore::{AmbiguousTime, Calendar, EventKind, Intent, Period, Time};
use uuid::Uuid;

impl Moment {
    /// Replaces a time by its revision if steps of the clock affect it. An ambiguous time is an error.
    pub async fn resolve(self, archive: &Archive, cluster: Uuid) -> Result<Self, ArchiveError> {
        let Self::Time(time) = self else {
            return Ok(self);
        };
        let mut scans = 1;
        loop {
            match resolve(archive, cluster, time).await {
                // Segments were merged meanwhile.
                Err(error) if error.is_not_found() && scans < MAX_SCANS => scans += 1,
                moment => return moment,
            }
        }
    }
}

async fn resolve(archive: &Archive, cluster: Uuid, time: Time) -> Result<Moment, ArchiveError> {
    let newest = Chains::from_latest_base(archive, cluster, Moment::End).await?;
    let calendar = newest.calendar(archive).await?;
    let before_skip = calendar.before_skip(time);
    if !calendar.has_stepped_back() && before_skip.is_none() {
        return Ok(Moment::Time(time));
    }
    let chains = Chains::of(archive, cluster).await?;
    let mut revisions = Vec::new();
    let periods = calendar.periods(chains.latest);
    for period in Vec::from_iter(periods.filter(|period| period.contains(time))) {
        revisions.extend(chains.last_in(archive, &period, time).await?);
    }
    if let Some(period) = before_skip.filter(|_| revisions.is_empty() && time <= chains.latest) {
        revisions.extend(chains.last_in(archive, &period, time).await?);
    }
    match revisions[..] {
        [revision] => Ok(Moment::Revision(revision)),
        [_, _, ..] => Err(AmbiguousTime { time, revisions }.into()),
        [] if time > chains.latest => Ok(Moment::Time(time)),
        [] => Err(ArchiveError::Refused(format!(
            "the archive has no history at {}; 'reckon backup list' shows its ranges",
            time.milli()
        ))),
    }
}

impl Chains {
    /// The steps up to the end of the newest chain: those in its last base, and those in the events after that.
    pub(super) async fn calendar(&self, archive: &Archive) -> Result<Calendar, ArchiveError> {
        let base = self.whole_bases().pop();
        let since = base.map_or(0, |base| base.revision());
        let settings = base.map(|base| base.head.settings.clone());
        let mut calendar = settings.unwrap_or_default().calendar;
        let segments = self.newest().map_or(&[][..], |chain| &chain.segments);
        for (file, _) in segments.iter().filter(|(_, head)| head.last > since) {
            match envelopes(archive, file).await {
                Ok(events) => events.iter().for_each(|(event, _)| calendar.fold(event)),
                // The history before a damaged file can still be read.
                Err(ArchiveError::File { .. }) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(calendar)
    }

    /// The last revision of a period at or before `time`. `None` if no chain proves which that is.
    async fn last_in(
        &self,
        archive: &Archive,
        period: &Period,
        time: Time,
    ) -> Result<Option<u64>, ArchiveError> {
        for chain in &self.all {
            let (last, is_followed) = chain.last_in(archive, period, time).await?;
            let is_end = last == Some(period.last) || last == Some(self.highest);
            if last.is_some() && (is_followed || is_end) {
                return Ok(last);
            }
        }
        Ok(None)
    }
}

impl Chain {
    /// The chain's last revision in a period at or before `time`, and whether the chain has a later event.
    async fn last_in(
        &self,
        archive: &Archive,
        period: &Period,
        time: Time,
    ) -> Result<(Option<u64>, bool), ArchiveError> {
        let is_reached = |revision: u64, at: Time| revision <= period.last && at <= time;
        let base = self.base.as_ref().map(|base| base.revision());
        let base = base.zip(self.begins());
        let base =
            base.filter(|(revision, at)| *revision >= period.first && is_reached(*revision, *at));
        let mut last = base.map(|(revision, _)| revision);
        let mut previous = base.map(|(_, at)| at);
        let first = period.first.max(self.first());
        for (file, head) in self.segments.iter().filter(|(_, head)| head.last >= first) {
            if is_reached(head.last, head.time) {
                (last, previous) = (Some(head.last), Some(head.time));
                continue;
            }
            let mut events = envelopes(archive, file).await?.into_iter();
            while let Some((event, _)) = events.next() {
                if event.last < first {
                    continue;
                }
                if is_reached(event.last, event.time) {
                    (last, previous) = (Some(event.last), Some(event.time));
                    continue;
                }
                // A recovery's raise of the level and its step precede its `restored` event. All three have one id.
                let is_step = matches!(event.happened, EventKind::ClockStepped { .. });
                let is_raise = matches!(event.happened, EventKind::VersionRaised { .. });
                let is_recovery = is_restore(&event)
                    || is_step && matches!(event.intent, Intent::Restore { .. })
                    || is_raise
                        && events
                            .next()
                            .is_some_and(|(next, _)| next.id.uuid == event.id.uuid);
                if is_recovery && previous.is_some_and(|at| at < time) {
                    return Err(lost(&time.milli(), &event));
                }
                return Ok((last, true));
            }
        }
        Ok((last, false))
    }
}
