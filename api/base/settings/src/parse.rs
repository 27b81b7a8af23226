//! The parsers of settings that are text. Each returns the canonical form.

use rustls_pki_types::DnsName;
use std::net::IpAddr;
use url::Url;

/// As the virtual IP: the cluster has none.
pub(crate) const NO_VIRTUAL_IP: &str = "none";

pub(crate) fn any(text: &str) -> Result<String, String> {
    Ok(text.to_owned())
}

pub(crate) fn review_version(text: &str) -> Result<String, String> {
    match text {
        "v1" | "v1beta1" => any(text),
        _ => Err("expected v1 or v1beta1".to_owned()),
    }
}

pub(crate) fn https_url(text: &str) -> Result<String, String> {
    match Url::parse(text) {
        Ok(url) if url.scheme() == "https" => any(text),
        _ => Err("expected an https URL, such as https://id.example.com".to_owned()),
    }
}

pub(crate) fn scopes(text: &str) -> Result<String, String> {
    if text.split(' ').any(|scope| scope == "openid") {
        return any(text);
    }
    Err("expected scopes that are separated by spaces and include openid".to_owned())
}

pub(crate) fn token_issuer(text: &str) -> Result<String, String> {
    if text.is_empty() || text == "kubernetes/serviceaccount" {
        return Err("the issuer must be neither empty nor that of legacy tokens".to_owned());
    }
    if text.contains(':') {
        Url::parse(text).map_err(|error| format!("an issuer with ':' must be a URL: {error}"))?;
    }
    any(text)
}

/// An IP address or a DNS name, which may start with `*.`, in the form that a certificate holds it.
pub fn certificate_name(text: &str) -> Result<String, String> {
    if let Ok(ip) = text.parse::<IpAddr>() {
        return Ok(ip.to_string());
    }
    match DnsName::try_from(text.trim_prefix("*.")) {
        Ok(_) => Ok(text.trim_end_matches('.').to_lowercase()),
        Err(_) => Err("expected a DNS name or an IP address, without scheme or port".to_owned()),
    }
}

pub(crate) fn virtual_ip(text: &str) -> Result<String, String> {
    if text == NO_VIRTUAL_IP {
        return any(text);
    }

    let bare = text.trim_matches(['[', ']']);
    let Ok(ip) = bare.parse::<IpAddr>().map(|ip| ip.to_canonical()) else {
        return Err(
            "expected an IP address without a port or a prefix length, or 'none'".to_owned(),
        );
    };
    let is_link_local = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    if ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() || is_link_local {
        return Err(format!("clients cannot connect to {ip}"));
    }
    Ok(ip.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_names() {
        for (text, expected) in [
            ("LB.example.com.", Some("lb.example.com")),
            ("*.example.com", Some("*.example.com")),
            ("FD00:0::1", Some("fd00::1")),
            ("lb:6443", None),
            ("https://lb", None),
            ("", None),
        ] {
            assert_eq!(certificate_name(text).ok().as_deref(), expected, "{text}");
        }
    }
}
