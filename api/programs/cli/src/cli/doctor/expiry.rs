//! Judges certificates by their expiry dates, for the checks of a host and of a cluster.

use eventstore::Time;
use protocol::CertificateStatus;

use super::limits::CERTIFICATE_WARNING_S;
use super::report::{Check, Row};

/// A date that cannot be read counts as past.
fn unix_s(time: &str) -> i64 {
    Time::parse(time).map_or(0, Time::s)
}

/// A short-lived certificate is always near its end, and is renewed before its last tenth.
pub fn is_overdue(certificate: &CertificateStatus, now_s: i64) -> bool {
    let end_s = unix_s(&certificate.expires);
    let lifetime_s = end_s - unix_s(&certificate.valid_from);
    end_s - now_s < CERTIFICATE_WARNING_S.min(lifetime_s / 10)
}

/// A row for each CA of a bundle. `owner` begins the message, as in "the kubeconfig's".
///
/// A bundle holds the old and the new CA while one replaces the other, so an expiring CA is only a note beside one that lasts.
pub fn authorities(owner: &str, bundle: &[CertificateStatus], now_s: i64) -> Vec<Row> {
    let lasts = |ca: &CertificateStatus| unix_s(&ca.expires) - now_s >= CERTIFICATE_WARNING_S;
    let has_successor = bundle.iter().any(lasts);
    let row = |ca: &CertificateStatus| {
        let CertificateStatus { name, expires, .. } = ca;
        if lasts(ca) {
            return Check::Certificates.ok(format!("{owner} CA {name} is valid until {expires}"));
        }
        let message = format!("{owner} CA {name} expires at {expires}");
        let remedy = "replace the CA as security/certificates.md in the manual describes";
        if has_successor {
            Check::Certificates.note(message, remedy)
        } else {
            Check::Certificates.finding(message, remedy)
        }
    };
    bundle.iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::super::report::Outcome;
    use super::*;

    const DAY_S: i64 = 86_400;
    const NOW_S: i64 = 1_800_000_000;

    fn certificate(age_days: i64, days_left: i64) -> CertificateStatus {
        CertificateStatus {
            valid_from: Time::from_s(NOW_S - age_days * DAY_S).to_string(),
            expires: Time::from_s(NOW_S + days_left * DAY_S).to_string(),
            ..CertificateStatus::default()
        }
    }

    #[test]
    fn a_certificate_is_overdue_within_30_days_and_a_tenth_of_its_lifetime() {
        for (age_days, days_left, expected) in [
            (900, 30, false),
            (900, 29, true),
            (9, 1, false),
            (10, 1, true),
            (10, -1, true),
        ] {
            let found = is_overdue(&certificate(age_days, days_left), NOW_S);
            assert_eq!(found, expected, "{age_days} {days_left}");
        }
    }

    #[test]
    fn an_expiring_ca_is_a_finding_unless_another_lasts() {
        for (days_left, expected) in [
            (vec![30], vec![Outcome::Ok]),
            (vec![29], vec![Outcome::Finding]),
            (vec![29, 900], vec![Outcome::Note, Outcome::Ok]),
            (vec![-1, 29], vec![Outcome::Finding, Outcome::Finding]),
        ] {
            let bundle = Vec::from_iter(days_left.iter().map(|days| certificate(900, *days)));
            let rows = authorities("the cluster's", &bundle, NOW_S);
            assert_eq!(Vec::from_iter(rows.iter().map(|it| it.result)), expected);
            for (row, ca) in rows.iter().zip(&bundle) {
                assert!(row.message.ends_with(&ca.expires), "{}", row.message);
            }
        }
    }
}
