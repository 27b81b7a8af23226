//! Servers' addresses and URLs as text.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub const DEFAULT_PORT: u16 = 6443;

/// The wildcard that a server must listen on to be reached at `host:port`. On Linux, that of IPv6 also accepts IPv4.
pub fn wildcard_for(advertised: &str) -> IpAddr {
    match host_of(advertised).parse::<Ipv6Addr>() {
        Ok(_) => Ipv6Addr::UNSPECIFIED.into(),
        Err(_) => Ipv4Addr::UNSPECIFIED.into(),
    }
}

/// The host of `host:port`, without the brackets of an IPv6 address.
pub fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']'])
}

pub fn server_url(text: &str) -> Result<String, String> {
    match url::Url::parse(text) {
        Ok(url) if url.scheme() == "https" => Ok(text.trim_end_matches('/').to_owned()),
        _ => Err("expected a URL such as https://10.0.0.1:6443".to_owned()),
    }
}
