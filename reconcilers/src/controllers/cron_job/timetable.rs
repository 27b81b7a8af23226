//! The times at which a schedule fires in a time zone.
//!
//! As in Kubernetes, a time that daylight saving skips does not fire, and a time that it repeats fires twice. A search visits days, from
//! the present outwards, so its cost does not depend on how long ago the last start was.

use chrono::{DateTime, Datelike, FixedOffset, NaiveDate, SecondsFormat};
use eventstore::Time;
use types::cron::{Calendar, Schedule};
use types::time_zone::Zone;

/// How many days a search visits. The rarest schedule, 29 February, fires at least every eight years.
const MAX_DAYS: usize = 9 * 366;

pub struct Timetable {
    pub schedule: Schedule,
    pub zone: Zone,
}

impl Timetable {
    /// At most `max` times in `(since, now]`, the latest first. An interval (`@every`) counts from `since`.
    pub fn due(&self, since: Time, now: Time, max: usize) -> Vec<Time> {
        match &self.schedule {
            Schedule::Every { seconds } => {
                let numbers = (1..=(now.s() - since.s()) / seconds).rev().take(max);
                Vec::from_iter(numbers.map(|number| Time::from_s(since.s() + number * seconds)))
            }
            Schedule::Calendar(calendar) => {
                let first_day = self.date(since);
                std::iter::successors(Some(self.date(now)), NaiveDate::pred_opt)
                    .take(MAX_DAYS)
                    .take_while(|date| *date >= first_day)
                    .flat_map(|date| self.times_on(calendar, date).into_iter().rev())
                    .filter(|time| since < *time && *time <= now)
                    .take(max)
                    .collect()
            }
        }
    }

    /// The first time after both `since` and `now`. None if the schedule never fires.
    pub fn next(&self, since: Time, now: Time) -> Option<Time> {
        let after = since.max(now);
        match &self.schedule {
            Schedule::Every { seconds } => {
                let number = (after.s() - since.s()) / seconds + 1;
                Some(Time::from_s(since.s() + number * seconds))
            }
            Schedule::Calendar(calendar) => {
                std::iter::successors(Some(self.date(after)), NaiveDate::succ_opt)
                    .take(MAX_DAYS)
                    .flat_map(|date| self.times_on(calendar, date))
                    .find(|time| *time > after)
            }
        }
    }

    /// RFC 3339, with the zone's offset.
    pub fn format(&self, time: Time) -> String {
        self.local(time).to_rfc3339_opts(SecondsFormat::Secs, true)
    }

    fn local(&self, time: Time) -> DateTime<FixedOffset> {
        let utc = DateTime::from_timestamp(time.s(), 0).unwrap_or_default();
        let offset = FixedOffset::east_opt(self.zone.offset_s(time.s()));
        offset.map_or(utc.fixed_offset(), |offset| utc.with_timezone(&offset))
    }

    fn date(&self, time: Time) -> NaiveDate {
        self.local(time).date_naive()
    }

    /// The times of one local day, in order.
    fn times_on(&self, calendar: &Calendar, date: NaiveDate) -> Vec<Time> {
        let weekday = date.weekday().num_days_from_sunday();
        if !calendar.includes_day(date.month(), date.day(), weekday) {
            return Vec::new();
        }
        let mut times: Vec<Time> = (0..24 * 60)
            .filter(|minute| calendar.includes_time(minute / 60, minute % 60))
            .filter_map(|minute| date.and_hms_opt(minute / 60, minute % 60, 0))
            .flat_map(|local| self.zone.times_of(local.and_utc().timestamp()))
            .map(Time::from_s)
            .collect();
        times.sort_unstable();
        times
    }
}

/// As Kubernetes' Events print a time: `Sat, 21 Nov 2026 08:00:00 +0000`.
pub fn rfc1123(time: Time) -> String {
    let utc = DateTime::from_timestamp(time.s(), 0).unwrap_or_default();
    utc.format("%a, %d %b %Y %H:%M:%S %z").to_string()
}
