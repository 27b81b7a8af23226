//! The host's time service, the reachability of the servers that it joins, and the offset of its clock from theirs.

use std::time::Duration;

use chrono::{DateTime, Utc};
use futures::future::join_all;

use crate::cli::doctor::limits::{Limits, offset_text};
use crate::cli::doctor::program;
use crate::cli::doctor::report::{Check, Row};
use crate::cli::join::pin;
use crate::installation::Installation;

const TIMEOUT: Duration = Duration::from_secs(10);
const TIME_SERVICE: &str = "run a time service such as systemd-timesyncd or chrony";

/// Only a note, because a hypervisor may keep the clock right without the kernel's knowledge.
pub async fn synchronization(installation: &Installation) -> Row {
    if !installation.has_systemd() {
        return Check::TimeSync
            .skipped("the host does not run systemd, so timedatectl cannot tell");
    }
    let arguments = ["show", "--property=NTPSynchronized", "--value"];
    match program::output("timedatectl", &arguments).await {
        Ok(answer) if answer.trim() == "yes" => Check::TimeSync.ok("the clock is synchronized"),
        Ok(_) => Check::TimeSync.note("the clock is not synchronized", TIME_SERVICE),
        Err(error) => Check::TimeSync.skipped(error.to_string()),
    }
}

pub async fn compare(servers: &[String], limits: &Limits) -> Vec<Row> {
    let rows = join_all(servers.iter().map(|url| ask(url, limits))).await;
    rows.into_iter().flatten().collect()
}

/// Makes the first request of a join, which needs no credentials.
async fn ask(url: &str, limits: &Limits) -> [Row; 2] {
    let sent = Utc::now();
    let answer = tokio::time::timeout(TIMEOUT, pin::fetch(url)).await;
    let received = Utc::now();
    let (why, remedy) = match answer {
        Ok(Ok((_, headers))) => {
            let date = headers.get(http::header::DATE);
            let date = date.and_then(|date| DateTime::parse_from_rfc2822(date.to_str().ok()?).ok());
            let clock = match date {
                Some(date) => judge(url, offset_s(sent, date.to_utc(), received), limits),
                None => Check::Clock.skipped(format!("the response of {url} has no Date header")),
            };
            return [Check::Servers.ok(format!("{url} responds")), clock];
        }
        Ok(Err(error)) => (
            format!("{error}: {}", error.root_cause()),
            "check the URL, that the server is running, and that no firewall rejects its port",
        ),
        Err(_) => (
            format!("{url} did not respond within {} s", TIMEOUT.as_secs()),
            "a firewall probably drops the packets; allow that TCP port from this machine, on the server and on the network",
        ),
    };
    [
        Check::Servers.finding(why, remedy),
        Check::Clock.skipped(format!("{url} did not tell its time")),
    ]
}

fn judge(url: &str, offset_s: f64, limits: &Limits) -> Row {
    let limit = limits.max_clock_offset;
    if offset_s.abs() <= limit as f64 {
        return Check::Clock.ok(format!("the clock is within {limit} s of that of {url}"));
    }
    Check::Clock.finding(
        format!("the clock is {} that of {url}", offset_text(offset_s)),
        format!("{TIME_SERVICE} on both machines, because certificates and tokens are checked by their clocks"),
    )
}

/// The smallest offset of the local clock that explains the header, so that a slow response never looks like a wrong clock.
fn offset_s(sent: DateTime<Utc>, date: DateTime<Utc>, received: DateTime<Utc>) -> f64 {
    // The header is rounded down to a second.
    let ahead = (sent - date).as_seconds_f64() - 1.0;
    let behind = (received - date).as_seconds_f64();
    ahead.max(0.0) + behind.min(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_response_is_no_offset() {
        let at = |seconds| DateTime::from_timestamp(seconds, 0).unwrap();
        for (sent, date, received, expected) in [
            (100, 99, 100, 0.0),
            (100, 108, 109, 0.0),
            (100, 90, 109, 9.0),
            (100, 120, 101, -19.0),
        ] {
            assert_eq!(offset_s(at(sent), at(date), at(received)), expected);
        }
    }
}
