//! The lines of `reckon status` on when certificates expire. `reckon doctor` lists the same certificates.

use protocol::{CertificateRole, CertificateStatus, Status};

use crate::output::escape;

/// The text has this many nodes. JSON has all that the servers report.
pub const NODES_SHOWN: usize = 10;

/// A certificate, with the servers that report it.
pub struct Reported<'a> {
    pub certificate: &'a CertificateStatus,
    pub servers: Vec<&'a str>,
}

/// Each certificate once: the CAs, the servers', and then the nodes' in the order in which they expire.
pub fn distinct<'a>(statuses: impl Iterator<Item = &'a Status>) -> Vec<Reported<'a>> {
    let mut all: Vec<Reported> = Vec::new();
    for status in statuses {
        for certificate in &status.certificates {
            match all.iter_mut().find(|it| it.certificate == certificate) {
                Some(known) => known.servers.push(&status.name),
                None => all.push(Reported {
                    certificate,
                    servers: vec![&status.name],
                }),
            }
        }
    }
    all.sort_by_key(|it| {
        let certificate: &'a CertificateStatus = it.certificate;
        match certificate.role {
            CertificateRole::Ca => (0, ""),
            CertificateRole::Intermediate => (1, ""),
            CertificateRole::Server | CertificateRole::Other(_) => (2, ""),
            CertificateRole::Node => (3, certificate.expires.as_str()),
        }
    });
    all
}

/// `None` if no server reports certificates, as before 0.5.
pub(super) fn note<'a>(statuses: impl Iterator<Item = &'a Status>) -> Option<String> {
    let reporting = Vec::from_iter(statuses.filter(|it| !it.certificates.is_empty()));
    if reporting.is_empty() {
        return None;
    }
    let all = distinct(reporting.iter().copied());
    let nodes = all.iter().map(|it| &it.certificate.role);
    let nodes = nodes.filter(|it| **it == CertificateRole::Node).count();
    let hidden = nodes.saturating_sub(NODES_SHOWN);
    let mut text = "Certificates are valid until:".to_owned();
    for reported in &all[..all.len() - hidden] {
        text += "\n  ";
        text += &escape(&line(reported, reporting.len()));
    }
    if hidden > 0 {
        text += "\n  Other nodes' certificates expire no earlier; see -o json.";
    }
    Some(text)
}

fn line(reported: &Reported, servers: usize) -> String {
    let CertificateStatus {
        role,
        name,
        issuer,
        expires,
        ..
    } = reported.certificate;
    match role {
        CertificateRole::Ca if reported.servers.len() < servers => {
            let servers = reported.servers.join(", ");
            format!("{expires}  CA {name}, only on {servers}")
        }
        CertificateRole::Ca => format!("{expires}  CA {name}"),
        CertificateRole::Intermediate => {
            format!("{expires}  intermediate CA {name}, issued by {issuer}")
        }
        CertificateRole::Server | CertificateRole::Node | CertificateRole::Other(_) => {
            format!("{expires}  {name}, issued by {issuer}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::message;
    use serde_json::{Value, json};

    fn certificate(role: &str, name: &str, year: usize) -> Value {
        json!({"role": role, "name": name, "issuer": "old", "expires": format!("{year}-01-01T00:00:00Z")})
    }

    #[test]
    fn each_certificate_has_one_line() {
        let old = certificate("ca", "old", 2030);
        let of_a = [
            old.clone(),
            certificate("server", "a", 2030),
            certificate("node", "system:node:late", 2029),
        ];
        let of_b = [
            old,
            certificate("ca", "new\n", 2040),
            certificate("server", "b", 2030),
            certificate("intermediate", "team", 2031),
            certificate("node", "system:node:early", 2028),
            certificate("of-a-later-release", "proxy", 2032),
        ];
        let statuses: [Status; 3] = [
            message(json!({"name": "a", "certificates": of_a})),
            message(json!({"name": "b", "certificates": of_b})),
            message(json!({"name": "released"})),
        ];
        let expected = r"Certificates are valid until:
  2030-01-01T00:00:00Z  CA old
  2040-01-01T00:00:00Z  CA new\n, only on b
  2031-01-01T00:00:00Z  intermediate CA team, issued by old
  2030-01-01T00:00:00Z  a, issued by old
  2030-01-01T00:00:00Z  b, issued by old
  2032-01-01T00:00:00Z  proxy, issued by old
  2028-01-01T00:00:00Z  system:node:early, issued by old
  2029-01-01T00:00:00Z  system:node:late, issued by old";
        assert_eq!(note(statuses.iter()).unwrap(), expected);
        assert_eq!(note(statuses[2..].iter()), None);
    }

    #[test]
    fn the_text_leaves_out_the_nodes_that_expire_last() {
        let years = (2030..=2030 + NODES_SHOWN).rev();
        let nodes = Vec::from_iter(years.map(|year| certificate("node", "n", year)));
        let status: Status = message(json!({"name": "a", "certificates": nodes}));
        let text = note([&status].into_iter()).unwrap();
        assert_eq!(text.matches("issued by").count(), NODES_SHOWN);
        assert!(!text.contains(&(2030 + NODES_SHOWN).to_string()), "{text}");
        assert!(text.ends_with("see -o json."), "{text}");
    }
}
