//! The parts of timestamps and durations. The time zone is UTC unless one is given, as a name or an offset.

use crate::budget::Budget;
use crate::error::{Error, failed};
use crate::time::{HOUR, SECOND};
use crate::value::{Outcome, Value};
use chrono::{DateTime, Datelike, NaiveDateTime, TimeDelta, Timelike, Utc};
use types::time_zone::Zone;

pub(super) const SIGNATURES: &[&str] = &[
    "getFullYear getMonth getDayOfYear getDayOfMonth getDate getDayOfWeek(self timestamp) -> int",
    "getFullYear getMonth getDayOfYear getDayOfMonth getDate getDayOfWeek(self timestamp, string) -> int",
    "getHours getMinutes getSeconds getMilliseconds(self T) -> int for timestamp duration",
    "getHours getMinutes getSeconds getMilliseconds(self timestamp, string) -> int",
];

pub(super) fn call<'a>(name: &str, arguments: &[Value<'a>], budget: &mut Budget) -> Outcome<'a> {
    use Value::*;
    Ok(Int(match (name, arguments) {
        ("getHours", [Duration(nanos)]) => nanos / HOUR,
        ("getMinutes", [Duration(nanos)]) => nanos / (60 * SECOND),
        ("getSeconds", [Duration(nanos)]) => nanos / SECOND,
        ("getMilliseconds", [Duration(nanos)]) => nanos / 1_000_000,
        (_, [Timestamp(time)]) => part(name, time.naive_utc())?,
        (_, [Timestamp(time), String(zone)]) => {
            budget.charge(zone.len())?;
            let unknown = || failed(format!("unknown time zone {}", &**zone));
            part(name, local(time, zone).ok_or_else(unknown)?)?
        }
        _ => return Err(Error::NoOverload),
    }))
}

fn local(time: &DateTime<Utc>, zone: &str) -> Option<NaiveDateTime> {
    let Some((hours, minutes)) = zone.split_once(':') else {
        let offset_s = Zone::named(zone)?.offset_s(time.timestamp());
        return time
            .naive_utc()
            .checked_add_signed(TimeDelta::seconds(offset_s.into()));
    };
    let sign = if zone.starts_with('-') { -1 } else { 1 };
    let (hours, minutes) = (hours.parse::<i8>().ok()?, minutes.parse::<u8>().ok()?);
    let offset = TimeDelta::minutes(i64::from(hours) * 60 + sign * i64::from(minutes));
    time.naive_utc().checked_add_signed(offset)
}

fn part(name: &str, time: NaiveDateTime) -> Result<i64, Error> {
    Ok(i64::from(match name {
        "getFullYear" => return Ok(time.year().into()),
        "getMonth" => time.month0(),
        "getDayOfYear" => time.ordinal0(),
        "getDayOfMonth" => time.day0(),
        "getDate" => time.day(),
        "getDayOfWeek" => time.weekday().num_days_from_sunday(),
        "getHours" => time.hour(),
        "getMinutes" => time.minute(),
        "getSeconds" => time.second(),
        "getMilliseconds" => time.nanosecond() / 1_000_000,
        _ => return Err(Error::NoOverload),
    }))
}
