//! The IANA time zones. They are compiled in, so that every server decides alike whatever its host has installed.

use jiff::Timestamp;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone, TimeZoneDatabase};

/// All times are in seconds since 1970: in UTC, or on the zone's wall clock where they are called local.
#[derive(Clone, Debug)]
pub struct Zone(TimeZone);

impl Zone {
    pub const UTC: Self = Self(TimeZone::UTC);

    /// As in Go, the case of the name matters.
    pub fn named(name: &str) -> Option<Self> {
        let zone = TimeZoneDatabase::bundled().get(name).ok()?;
        (zone.iana_name() == Some(name)).then_some(Self(zone))
    }

    /// The seconds by which the wall clock is ahead of UTC.
    pub fn offset_s(&self, time_s: i64) -> i32 {
        self.0.to_offset(timestamp(time_s)).seconds()
    }

    /// When the wall clock shows a time: never if daylight saving skips it, and twice if it repeats it.
    pub fn times_of(&self, local_s: i64) -> Vec<i64> {
        let local = Offset::UTC.to_datetime(timestamp(local_s));
        let time_s = |offset: Offset| local_s - i64::from(offset.seconds());

        match self.0.to_ambiguous_timestamp(local).offset() {
            AmbiguousOffset::Unambiguous { offset } => vec![time_s(offset)],
            AmbiguousOffset::Gap { .. } => Vec::new(),
            AmbiguousOffset::Fold { before, after } => vec![time_s(before), time_s(after)],
        }
    }
}

/// jiff's range ends a day before CEL's.
fn timestamp(time_s: i64) -> Timestamp {
    let within = time_s.clamp(Timestamp::MIN.as_second(), Timestamp::MAX.as_second());
    Timestamp::from_second(within).expect("it was clamped to the range")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zones_have_the_present_rules() {
        const JANUARY_2027: i64 = 1_800_000_000;
        for (name, time_s, offset_h) in [
            ("UTC", JANUARY_2027, Some(0)),
            ("America/Vancouver", JANUARY_2027, Some(-7)),
            ("America/Los_Angeles", JANUARY_2027, Some(-8)),
            ("US/Eastern", JANUARY_2027, Some(-5)),
            ("Asia/Tokyo", i64::MAX, Some(9)),
            ("asia/tokyo", JANUARY_2027, None),
            ("Etc/Unknown", JANUARY_2027, None),
            ("Local", JANUARY_2027, None),
            ("", JANUARY_2027, None),
        ] {
            let found = Zone::named(name).map(|zone| zone.offset_s(time_s) / 3_600);
            assert_eq!(found, offset_h, "{name}");
        }
    }
}
