//! The expiry dates of the kubeconfig's certificates, and of the CAs' and nodes' that the servers report.
//!
//! Each server judges its own certificate, which `warnings` reports.

use base64::{Engine, engine::general_purpose::STANDARD};
use client::commands::certificate_note::{NODES_SHOWN, distinct};
use client::connection::Connection;
use protocol::{CertificateRole, CertificateStatus};
use security::certificate_expiry::{of_der, of_pem};

use super::survey::Survey;
use crate::cli::doctor::expiry;
use crate::cli::doctor::report::{Check, Row};

pub fn of_kubeconfig(connection: &Connection, now_s: i64) -> Vec<Row> {
    let Ok(config) = connection.config() else {
        return Vec::new();
    };
    let bundle = config.root_cert.iter().flatten();
    let bundle = Vec::from_iter(bundle.filter_map(|der| of_der(&CertificateRole::Ca, der)));
    let mut rows = expiry::authorities("the kubeconfig's", &bundle, now_s);
    let user = config.auth_info;
    let pem = match (user.client_certificate_data, user.client_certificate) {
        (Some(data), _) => STANDARD.decode(data).ok(),
        (None, Some(path)) => std::fs::read(path).ok(),
        (None, None) => None,
    };
    let chain = of_pem(&CertificateRole::default(), &pem.unwrap_or_default());
    if let Some(certificate) = chain.first() {
        let subject = format!("the kubeconfig's certificate for {}", certificate.name);
        let expires = &certificate.expires;
        rows.push(if expiry::is_overdue(certificate, now_s) {
            Check::Certificates.note(
                format!("{subject} expires at {expires}"),
                "get a new one from 'reckon kubeconfig'",
            )
        } else {
            Check::Certificates.ok(format!("{subject} is valid until {expires}"))
        });
    }
    rows
}

pub fn of_servers(survey: &Survey, now_s: i64) -> Vec<Row> {
    let reported = distinct(survey.statuses());
    let with_role = |role: CertificateRole| {
        let all = reported.iter().map(|it| it.certificate);
        Vec::from_iter(all.filter(|it| it.role == role).cloned())
    };
    let mut rows = expiry::authorities("the servers'", &with_role(CertificateRole::Ca), now_s);
    // A chain needs all its intermediates, so none stands in for another.
    for intermediate in with_role(CertificateRole::Intermediate) {
        let owner = "the servers' intermediate";
        rows.extend(expiry::authorities(owner, &[intermediate], now_s));
    }
    for (index, node) in with_role(CertificateRole::Node).iter().enumerate() {
        let CertificateStatus { name, expires, .. } = node;
        let subject = format!("the certificate of {name}");
        if expiry::is_overdue(node, now_s) {
            rows.push(Check::Certificates.finding(
                format!("{subject} expires at {expires}"),
                "read in that agent's log why the renewal failed. Replace a certificate given with --cert yourself",
            ));
        } else if index < NODES_SHOWN {
            rows.push(Check::Certificates.ok(format!("{subject} is valid until {expires}")));
        }
    }
    rows
}
