//! A retention as flags and requests write it: a duration, a number of revisions, or `forever`.

use encoding::duration::{self, SECOND, Units};
use eventstore::{Retain, RetentionPolicy};
use protocol::Bytesize;

pub fn parse(text: &str) -> Result<Retain, String> {
    if text == "forever" {
        return Ok(Retain::Forever);
    }
    if let Ok(revisions) = text.parse() {
        return Ok(Retain::Revisions(revisions));
    }
    let nanos = duration::unsigned(text, Units::Calendar).ok();
    let whole = nanos.filter(|nanos| nanos % SECOND as u128 == 0);
    let age_s = whole.and_then(|nanos| u64::try_from(nanos / SECOND as u128).ok());
    age_s.map(Retain::AgeS).ok_or_else(|| {
        format!(
            "invalid retention '{text}': expected a duration (90d, 12h), a number of revisions, or 'forever'"
        )
    })
}

/// An age has the largest unit that is exact.
pub fn text(keep: Retain) -> String {
    if let Retain::AgeS(age_s @ 1..) = keep {
        for (unit, unit_s) in [("d", 86_400), ("h", 3_600), ("m", 60)] {
            if age_s % unit_s == 0 {
                return format!("{}{unit}", age_s / unit_s);
            }
        }
    }
    keep.to_string()
}

/// The whole policy in one line, for the event that records it.
pub fn summary(policy: &RetentionPolicy) -> String {
    let size = |bytes: Option<u64>| bytes.map_or("off".to_owned(), |it| Bytesize(it).to_string());
    let resources = policy.resources.iter();
    let resources = resources.map(|(name, keep)| format!("{name} {}, ", text(*keep)));
    format!(
        "all {}, {}renewals {}, size bound {}, namespace budget {}",
        text(policy.all),
        String::from_iter(resources),
        text(policy.renewals),
        size(policy.max_bytes),
        size(policy.namespace_bytes_per_hour),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retentions() {
        for (given, expected) in [
            ("forever", Some((Retain::Forever, "forever"))),
            ("90d", Some((Retain::AgeS(90 * 86_400), "90d"))),
            ("3w", Some((Retain::AgeS(21 * 86_400), "21d"))),
            ("1.5h", Some((Retain::AgeS(5_400), "90m"))),
            ("30s", Some((Retain::AgeS(30), "30s"))),
            ("0s", Some((Retain::AgeS(0), "0s"))),
            ("1000000", Some((Retain::Revisions(1_000_000), "1000000"))),
            ("0", Some((Retain::Revisions(0), "0"))),
            ("", None),
            ("never", None),
            ("-1", None),
            ("1500ms", None),
        ] {
            assert_eq!(parse(given).ok(), expected.map(|(keep, _)| keep), "{given}");
            if let Some((keep, shown)) = expected {
                assert_eq!(text(keep), shown);
                assert_eq!(parse(&keep.to_string()), Ok(keep), "{given}");
            }
        }
    }
}
