//! The certificate of this machine's server or agent. It is read from its file, so the check works when no server accepts it.

use std::fs;

use eventstore::Time;
use rustls_pki_types::UnixTime;
use security::authority::NODE_USER_PREFIX;
use security::authority::check::{self, Usage};

use crate::address;
use crate::cli::doctor::limits::CERTIFICATE_WARNING_S;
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
    let remedy = "check the clock, and read in the log why a renewal failed. Replace a certificate given with --cert yourself";
    let finding = |cause: String| Check::Certificates.finding(format!("{shown}: {cause}"), remedy);
    let causes = check::mismatches(&chain, &ca, usage, now);
    let Some((start_s, end_s)) = validity(&chain).filter(|_| causes.is_empty()) else {
        return causes.into_iter().map(finding).collect();
    };
    // A short-lived certificate is always near its end, and is renewed before its last tenth.
    let warning_s = CERTIFICATE_WARNING_S.min((end_s - start_s) / 10);
    let end = Time::from_s(end_s);
    vec![match end_s - (now.as_secs() as i64) < warning_s {
        true => finding(format!("it expires at {end}")),
        false => Check::Certificates.ok(format!("{shown} is valid until {end}")),
    }]
}

/// In Unix seconds.
fn validity(chain: &[u8]) -> Option<(i64, i64)> {
    let (_, pem) = x509_parser::pem::parse_x509_pem(chain).ok()?;
    let certificate = pem.parse_x509().ok()?;
    let validity = certificate.validity();
    Some((
        validity.not_before.timestamp(),
        validity.not_after.timestamp(),
    ))
}
