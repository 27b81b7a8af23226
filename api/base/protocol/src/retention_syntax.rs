//! A retention as flags and requests write it: a duration, a number of revisions, or `forever`.

use bytesize::ByteSize;
use encoding::duration::{RetentionError, retention_s};
use eventstore::{Retain, RetentionPolicy};

/// A number needs its unit. The error is a message for the user, with the spelling to use.
pub fn parse(text: &str) -> Result<Retain, String> {
    if text == "forever" {
        return Ok(Retain::Forever);
    }
    if let Some(Ok(revisions)) = text.strip_suffix("revisions").map(str::parse) {
        return Ok(Retain::Revisions(revisions));
    }

    retention_s(text).map(Retain::AgeS).map_err(|error| match error {
        RetentionError::NoUnit(number) => format!(
            "the retention '{text}' needs a unit: write {number}d for days, or {number}revisions for a number of revisions"
        ),
        RetentionError::Invalid(_) => format!(
            "invalid retention '{text}': expected a duration (12h, 90d, 6mo, 1y), a number of revisions (1000revisions), or 'forever'"
        ),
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
    let size = |bytes: Option<u64>| bytes.map_or("off".to_owned(), |it| ByteSize(it).to_string());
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
