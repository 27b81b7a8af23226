//! A domain whose names are forwarded to a name server of its own.

use std::net::SocketAddr;
use std::str::FromStr;

use hickory_proto::rr::Name;

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct StubDomain {
    pub(crate) name: Name,
    pub(crate) server: SocketAddr,
}

impl From<StubDomain> for String {
    fn from(domain: StubDomain) -> Self {
        format!("{}={}", domain.name.to_ascii(), domain.server)
    }
}

impl TryFrom<String> for StubDomain {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl FromStr for StubDomain {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (domain, address) = text
            .split_once('=')
            .ok_or("expected DOMAIN=ADDRESS, such as corp.example=192.0.2.53")?;
        let name = Name::from_ascii(format!("{}.", domain.trim_end_matches('.')))
            .ok()
            .filter(|it| !it.is_root() && !it.is_wildcard());
        let server = address
            .parse()
            .or_else(|_| {
                address
                    .parse()
                    .map(|ip| SocketAddr::new(ip, crate::wire::PORT))
            })
            .ok();
        Ok(Self {
            name: name.ok_or_else(|| format!("'{domain}' is not a domain name"))?,
            server: server
                .filter(|it| !it.ip().is_unspecified() && it.port() != 0)
                .ok_or_else(|| {
                    format!("'{address}' is not a server's IP address, with an optional port")
                })?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stub_domain_has_a_name_and_an_address() {
        for (text, expected) in [
            ("a.test.=::1", "a.test. [::1]:53"),
            ("consul=192.0.2.1:8600", "consul. 192.0.2.1:8600"),
            ("a.test", "expected DOMAIN"),
            ("=::1", "'' is not a domain"),
            ("*.test=::1", "'*.test' is not"),
            ("a=ns.test", "'ns.test' is not"),
        ] {
            let said = text.parse().map_or_else(
                |error| error,
                |it: StubDomain| format!("{} {}", it.name, it.server),
            );
            assert!(said.starts_with(expected), "{said}");
        }
    }
}
