//! The certificates of this machine's server or agent. They are read from their files, so the check works when no server accepts them.

use std::fs;
use std::path::Path;

use protocol::CertificateRole;
use rustls_pki_types::UnixTime;
use security::authority::NODE_USER_PREFIX;
use security::authority::check::{self, Usage};
use security::certificate_expiry::of_pem;

use crate::address;
use crate::cli::doctor::expiry;
use crate::cli::doctor::report::{Check, Row};
use crate::cli::{certificate, join};
use crate::installation::{Installation, Part, Role};

pub fn check(installation: &Installation, part: &Part) -> Vec<Row> {
    let mut files = match part.role {
        Role::Server => join::files(&part.data_dir),
        Role::Agent => join::node::files(&part.data_dir),
    };
    if let Some((ca, cert)) = part.setting("ca").zip(part.setting("cert")) {
        (files.ca, files.cert) = (installation.path(ca), installation.path(cert));
    }
    let shown = files.cert.display();
    let (chain, ca) = match fs::read(&files.cert).and_then(|it| Ok((it, fs::read(&files.ca)?))) {
        Ok(both) => both,
        Err(error) => {
            let why = format!("failed to read {shown} and its CA: {error}");
            return vec![Check::Certificates.skipped(why)];
        }
    };
    let own = certificate::common_name(&files).unwrap_or_default();
    let name = part.setting("name");
    let name = name
        .as_deref()
        .unwrap_or(own.trim_start_matches(NODE_USER_PREFIX));
    let member = join::known(&part.data_dir).ok().flatten();
    let usage = match part.role {
        Role::Agent => Usage::Node { name },
        Role::Server => Usage::Server {
            name,
            host: member
                .as_ref()
                .map_or(name, |it| address::host_of(&it.address)),
        },
    };
    let now = UnixTime::now();
    let now_s = now.as_secs() as i64;
    let causes = check::mismatches(&chain, &ca, usage, now);
    let mut rows = Vec::from_iter(causes.iter().map(|cause| finding(&files.cert, cause)));
    if rows.is_empty() {
        rows.extend(expiry_row(&files.cert, &chain, now_s));
    }
    if part.role == Role::Agent {
        let given = part.setting("tls-cert-file");
        let given = given.map(|path| installation.path(path));
        let serving = given.unwrap_or_else(|| part.data_dir.join("serving.pem"));
        // An agent without the kubelet's port has no such file.
        let pem = fs::read(&serving).unwrap_or_default();
        rows.extend(expiry_row(&serving, &pem, now_s));
    }
    let owner = format!("{}: the", files.ca.display());
    let bundle = of_pem(&CertificateRole::Ca, &ca);
    rows.extend(expiry::authorities(&owner, &bundle, now_s));
    rows
}

fn finding(file: &Path, cause: &str) -> Row {
    let remedy = "check the clock, and read in the log why a renewal failed. Replace a certificate given with --cert yourself";
    Check::Certificates.finding(format!("{}: {cause}", file.display()), remedy)
}

/// For the file's first certificate.
fn expiry_row(file: &Path, pem: &[u8], now_s: i64) -> Option<Row> {
    let chain = of_pem(&CertificateRole::default(), pem);
    let certificate = chain.first()?;
    let expires = &certificate.expires;
    Some(if expiry::is_overdue(certificate, now_s) {
        finding(file, &format!("it expires at {expires}"))
    } else {
        Check::Certificates.ok(format!("{} is valid until {expires}", file.display()))
    })
}
