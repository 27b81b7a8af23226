//! Turns the servers' own verdicts, which `reckon status` prints, into findings: faults, warnings and recoverability.

use protocol::CertificateRole;

use super::survey::{Server, Survey};
use crate::cli::doctor::report::{Check, Row};

pub const CLOCK_OFFSET: &str = "reckon_clock_offset_seconds";
/// As for the alert `ReckonArchiveBehind`.
const MAX_ARCHIVE_LAG_S: u64 = 60;
const OTHER_REMEDY: &str = "read that server's log, and operate/troubleshooting.md in the manual";

/// A phrase of a warning, its check, and the separator after which the warning gives its remedy.
const KINDS: [(&str, Check, &str); 8] = [
    (" overrides the cluster's settings: ", Check::Health, ". "),
    (
        " lacks what the cluster's settings need: ",
        Check::Health,
        ". ",
    ),
    (
        " cannot apply the cluster's settings: ",
        Check::Health,
        ". ",
    ),
    (
        " needs a restart for the cluster's settings ",
        Check::Health,
        ". ",
    ),
    (" differs between the servers ", Check::Health, ". "),
    ("'s certificate expires at ", Check::Certificates, ". "),
    ("'s wall clock is ", Check::Clock, ". "),
    (", below its reserve of ", Check::DiskSpace, ": "),
];

pub fn check(survey: &Survey) -> Vec<Row> {
    let mut rows = Vec::from_iter(survey.servers.iter().flat_map(of_server));
    rows.push(recovery(survey));
    rows
}

fn split(check: Check, text: &str, separators: &[&str], otherwise: &str) -> Row {
    let parts = separators.iter().find_map(|it| text.split_once(it));
    let (message, remedy) = parts.unwrap_or((text, otherwise));
    check.finding(message, remedy)
}

fn of_server(server: &Server) -> Vec<Row> {
    let name = server.name();
    let Some(status) = server.status() else {
        let why = format!("{name} gave no status");
        let checks = [Check::Health, Check::Certificates];
        return checks.map(|check| check.skipped(&why)).into();
    };
    let mut rows = Vec::from_iter(status.fault.iter().map(|fault| {
        Check::Health.finding(format!("{name} serves no requests: {fault}"), OTHER_REMEDY)
    }));
    let of_keys = status.recovery.iter().flat_map(|it| &it.warnings);
    rows.extend(of_keys.clone().filter(|it| it.server == name).map(|it| {
        let text = format!("{name}: {}", it.message);
        split(Check::Recovery, &text, &[". ", "; "], OTHER_REMEDY)
    }));
    let is_other = |warning: &&String| !of_keys.clone().any(|it| warning.ends_with(&it.message));
    for warning in status.warnings.iter().filter(is_other) {
        match KINDS.iter().find(|(phrase, ..)| warning.contains(phrase)) {
            // The metric is judged instead, by --max-clock-offset.
            Some((_, Check::Clock, _)) if server.metric(CLOCK_OFFSET).is_ok() => {}
            Some((_, check, separator)) => {
                rows.push(split(*check, warning, &[*separator], OTHER_REMEDY));
            }
            None => rows.push(Check::Health.finding(format!("{name}: {warning}"), OTHER_REMEDY)),
        }
    }
    let mut certificates = status.certificates.iter();
    let own = certificates.find(|it| it.role == CertificateRole::Server);
    let until = own.map(|it| format!(" until {}", it.expires));
    let until = until.unwrap_or_default();
    for (check, message) in [
        (Check::Health, format!("{name} reports no fault or damage")),
        (
            Check::Certificates,
            format!("{name}'s certificate is valid{until}"),
        ),
    ] {
        if !rows.iter().any(|row| row.check == check) {
            rows.push(check.ok(message));
        }
    }
    rows
}

fn recovery(survey: &Survey) -> Row {
    let best = survey.best();
    let Some(recovery) = best.and_then(|status| status.recovery.as_ref()) else {
        return Check::Recovery.skipped("no server reports it");
    };
    let archive = best.and_then(|status| status.archive.as_ref());
    let lag_s = archive.map_or(0, |archive| archive.lag_s);
    match (
        recovery.up_to.as_ref().zip(recovery.proof.as_ref()),
        &recovery.reason,
    ) {
        // Only a leader checks the archive.
        _ if !survey.has_majority && archive.is_some() => {
            Check::Recovery.skipped("no leader checks the archive; run 'reckon backup verify'")
        }
        _ if recovery.recoverable && lag_s > MAX_ARCHIVE_LAG_S => Check::Recovery.finding(
            format!("the archive is {lag_s} s behind, so a recovery would lose the latest writes"),
            "read the leader's log, and check the connection to the archive",
        ),
        (Some((time, proof)), _) if recovery.recoverable => {
            Check::Recovery.ok(format!("the cluster is recoverable up to {time}: {proof}"))
        }
        (_, reason) => split(
            Check::Recovery,
            &format!(
                "the cluster is not recoverable: {}",
                reason.as_deref().unwrap_or_default()
            ),
            &["; "],
            "check the URL and the credentials of --archive, and run 'reckon backup verify'",
        ),
    }
}
