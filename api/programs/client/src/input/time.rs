//! Turns a moment as people type it into what servers and backups take: a revision or an RFC 3339 time.
//!
//! A bare number is a revision. It is Unix seconds only if it has ten digits and the cluster has not reached that revision.

use anyhow::{Result, bail};
use chrono::{DateTime, FixedOffset, Local, SecondsFormat, TimeZone, Utc};
use protocol::Revision;

use crate::output;
use crate::rest::Client;
use protocol::moment::{Parsed, UNIX_SECONDS, ambiguity, parse};

/// For commands that only read: a time without an offset is local. `client` is `None` for a backup.
pub async fn for_reading(text: &str, client: Option<&Client>) -> Result<String> {
    resolve(
        text,
        parse(text, &Local::now()).map_err(anyhow::Error::msg)?,
        client,
    )
    .await
}

/// For commands that change something: a time without an offset is refused, because a wrong guess would be hours off.
pub async fn for_writing(text: &str, client: Option<&Client>) -> Result<String> {
    let parsed = parse(text, &Local::now()).map_err(anyhow::Error::msg)?;
    if let Parsed::Local(time) = parsed {
        let as_utc = Utc.from_utc_datetime(&time.naive_local()).fixed_offset();
        bail!(
            "'{text}' has no UTC offset, and this command does not guess one: use {} for local time, or {} for UTC",
            time.to_rfc3339_opts(SecondsFormat::AutoSi, false),
            rfc3339(as_utc)
        );
    }
    resolve(text, parsed, client).await
}

async fn resolve(text: &str, parsed: Parsed, client: Option<&Client>) -> Result<String> {
    let time = match (parsed, client) {
        (Parsed::Rfc3339, _) => return Ok(text.trim().to_owned()),
        (Parsed::Number(number), _) => match unix_time(number, client).await? {
            Some(time) => time,
            None => return Ok(number.to_string()),
        },
        // A revision, because this machine's clock may be ahead of the cluster's or behind it.
        (Parsed::Now, Some(client)) => return Ok(current_revision(client).await?.to_string()),
        (Parsed::Now, None) => Utc::now().fixed_offset(),
        (Parsed::Instant(time) | Parsed::Local(time), _) => time,
    };
    let time = rfc3339(time);
    let reading = ambiguity(text).map_or_default(|it| format!(" ({it})"));
    output::eprint_line(&format!(
        "Taking '{}' as {time}{reading}.",
        output::escape(text)
    ));
    Ok(time)
}

/// The time that a bare number stands for, or `None` if it is a revision.
async fn unix_time(number: u64, client: Option<&Client>) -> Result<Option<DateTime<FixedOffset>>> {
    if !UNIX_SECONDS.contains(&number) {
        return Ok(None);
    }
    // Without a cluster to ask, the number keeps its first meaning.
    let Some(client) = client else {
        return Ok(None);
    };
    if number <= current_revision(client).await? {
        return Ok(None);
    }
    Ok(DateTime::from_timestamp(number as i64, 0).map(|time| time.fixed_offset()))
}

async fn current_revision(client: &Client) -> Result<u64> {
    let newest: Revision = client.read("/reckon/v1/revision").await?;
    Ok(newest.revision)
}

/// With as much of a fraction as the log's clock has: milliseconds.
fn rfc3339(time: DateTime<FixedOffset>) -> String {
    let format = match time.timestamp_subsec_millis() {
        0 => SecondsFormat::Secs,
        _ => SecondsFormat::Millis,
    };
    time.to_rfc3339_opts(format, true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::executor::block_on;

    #[test]
    fn only_readers_take_a_time_without_an_offset() {
        for (text, expected) in [
            ("1207", "1207"),
            ("1798283540", "1798283540"),
            ("@1798283540", "2026-12-26T11:12:20Z"),
            ("2026-12-26T11:00:00.123Z", "2026-12-26T11:00:00.123Z"),
            ("2026-12-26 11:00+0100", "2026-12-26T11:00:00+01:00"),
        ] {
            assert_eq!(block_on(for_reading(text, None)).unwrap(), expected);
            assert_eq!(block_on(for_writing(text, None)).unwrap(), expected);
        }
        let local = block_on(for_reading("2026-12-26 11:00", None)).unwrap();
        assert!(local.starts_with("2026-12-26T11:00:00"), "{local}");
        let error = block_on(for_writing("2026-12-26 11:00", None)).unwrap_err();
        let error = error.to_string();
        assert!(error.contains("2026-12-26T11:00:00Z for UTC"), "{error}");
        assert!(block_on(for_writing("yesterday", None)).is_err());
    }
}
