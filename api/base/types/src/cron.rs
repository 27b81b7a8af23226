//! The schedule of a CronJob: five fields or a descriptor such as `@daily`. The grammar and the error texts are those of Kubernetes.
//! Time zones are the caller's business.

#[cfg(test)]
mod tests;

use encoding::duration::{self, Error, SECOND, Units};
use encoding::go::go_quote;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Schedule {
    Calendar(Calendar),
    /// `@every 1h30m`, in whole seconds and at least one.
    Every {
        seconds: i64,
    },
}

/// The minutes at which a schedule fires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Calendar {
    minutes: Values,
    hours: Values,
    days: Values,
    months: Values,
    weekdays: Values,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Values {
    /// Bit n stands for the value n.
    bits: u64,
    /// Written as `*` or `?` without a larger step.
    is_wildcard: bool,
}

/// The range of one field. The names stand for `min`, `min + 1` and so on.
struct Field {
    min: i64,
    max: i64,
    names: &'static str,
}

const MINUTE: Field = Field {
    min: 0,
    max: 59,
    names: "",
};
const HOUR: Field = Field {
    min: 0,
    max: 23,
    names: "",
};
const DAY: Field = Field {
    min: 1,
    max: 31,
    names: "",
};
const MONTH: Field = Field {
    min: 1,
    max: 12,
    names: "jan feb mar apr may jun jul aug sep oct nov dec",
};
const WEEKDAY: Field = Field {
    min: 0,
    max: 6,
    names: "sun mon tue wed thu fri sat",
};

impl Schedule {
    /// The error is the detail of a validation error.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = match text {
            "" => return Err("empty spec string".to_owned()),
            "@yearly" | "@annually" => "0 0 1 1 *",
            "@monthly" => "0 0 1 * *",
            "@weekly" => "0 0 * * 0",
            "@daily" | "@midnight" => "0 0 * * *",
            "@hourly" => "0 * * * *",
            _ if text.starts_with('@') => return every(text),
            _ => text,
        };
        let fields: Vec<&str> = text.split_whitespace().collect();
        let [minutes, hours, days, months, weekdays] = fields[..] else {
            let (count, fields) = (fields.len(), fields.join(" "));
            return Err(format!(
                "expected exactly 5 fields, found {count}: [{fields}]"
            ));
        };
        Ok(Self::Calendar(Calendar {
            minutes: MINUTE.parse(minutes)?,
            hours: HOUR.parse(hours)?,
            days: DAY.parse(days)?,
            months: MONTH.parse(months)?,
            weekdays: WEEKDAY.parse(weekdays)?,
        }))
    }
}

impl Calendar {
    /// `month` and `day` count from 1, and `weekday` from 0 for Sunday. If both kinds of day are restricted, either may match.
    pub fn includes_day(&self, month: u32, day: u32, weekday: u32) -> bool {
        let (by_date, by_weekday) = (self.days.has(day), self.weekdays.has(weekday));
        self.months.has(month)
            && if self.days.is_wildcard || self.weekdays.is_wildcard {
                by_date && by_weekday
            } else {
                by_date || by_weekday
            }
    }

    pub fn includes_time(&self, hour: u32, minute: u32) -> bool {
        self.hours.has(hour) && self.minutes.has(minute)
    }
}

impl Values {
    fn has(self, value: u32) -> bool {
        self.bits
            .checked_shr(value)
            .is_some_and(|bits| bits & 1 == 1)
    }
}

impl Field {
    fn parse(&self, list: &str) -> Result<Values, String> {
        let mut all = Values::default();
        for term in list.split(',').filter(|term| !term.is_empty()) {
            let values = self.term(term)?;
            all.bits |= values.bits;
            all.is_wildcard |= values.is_wildcard;
        }
        Ok(all)
    }

    /// `*`, `3` or `3-7`, each with an optional `/2`.
    fn term(&self, term: &str) -> Result<Values, String> {
        let mut parts = term.split('/');
        let bounds: Vec<&str> = parts.next().unwrap_or_default().split('-').collect();
        let has_step = term.contains('/');
        let is_star = matches!(bounds[0], "*" | "?");
        let (first, last) = if is_star {
            (self.min, self.max)
        } else {
            let first = self.value(bounds[0])?;
            match bounds[1..] {
                [] if has_step => (first, self.max),
                [] => (first, first),
                [last] => (first, self.value(last)?),
                _ => return Err(format!("too many hyphens: {term}")),
            }
        };
        let step = match (parts.next(), parts.next()) {
            (None, _) => 1,
            (Some(step), None) => number(step)?,
            _ => return Err(format!("too many slashes: {term}")),
        };
        let Self { min, max, .. } = *self;
        let problem = if first < min {
            format!("beginning of range ({first}) below minimum ({min})")
        } else if last > max {
            format!("end of range ({last}) above maximum ({max})")
        } else if first > last {
            format!("beginning of range ({first}) beyond end of range ({last})")
        } else if step == 0 {
            "step of range should be a positive number".to_owned()
        } else {
            let values = (first..=last).filter(|value| (value - first) % step == 0);
            return Ok(Values {
                bits: values.fold(0, |bits, value| bits | (1 << value)),
                is_wildcard: is_star && step == 1,
            });
        };
        Err(format!("{problem}: {term}"))
    }

    fn value(&self, text: &str) -> Result<i64, String> {
        let mut named = self.names.split_whitespace().zip(self.min..);
        match named.find(|(name, _)| name.eq_ignore_ascii_case(text)) {
            Some((_, value)) => Ok(value),
            None => number(text),
        }
    }
}

fn number(text: &str) -> Result<i64, String> {
    use std::num::IntErrorKind::{NegOverflow, PosOverflow};
    match text.parse::<i64>() {
        Ok(number @ ..0) => Err(format!("negative number ({number}) not allowed: {text}")),
        Ok(number) => Ok(number),
        Err(error) => {
            let cause = match error.kind() {
                PosOverflow | NegOverflow => "value out of range",
                _ => "invalid syntax",
            };
            let quoted = go_quote(text);
            Err(format!(
                "failed to parse int from {text}: strconv.Atoi: parsing {quoted}: {cause}"
            ))
        }
    }
}

fn every(text: &str) -> Result<Schedule, String> {
    let Some(duration) = text.strip_prefix("@every ") else {
        return Err(format!("unrecognized descriptor: {text}"));
    };
    match duration::signed(duration, Units::Go) {
        Ok(ns) => Ok(Schedule::Every {
            seconds: (ns / SECOND).max(1),
        }),
        Err(error) => {
            let cause = match error {
                Error::MissingNumber | Error::TooLong => "invalid duration".to_owned(),
                Error::MissingUnit => "missing unit in duration".to_owned(),
                Error::UnknownUnit(unit) => format!("unknown unit {} in duration", go_quote(unit)),
            };
            let quoted = go_quote(duration);
            Err(format!(
                "failed to parse duration {text}: time: {cause} {quoted}"
            ))
        }
    }
}
