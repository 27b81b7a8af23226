//! Opens TCP connections, directly or through an HTTP or SOCKS 5 proxy.
//!
//! `HTTPS_PROXY` and `NO_PROXY` belong to the process, and so do the cluster's address ranges, which are never proxied.

use crate::{Connection, describe};
use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioIo;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::net::TcpStream;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceExt};

/// This machine, its link and the names of Services, in the syntax of `NO_PROXY`.
const LOCAL: &str = "localhost,127.0.0.0/8,::1,169.254.0.0/16,fe80::/10,.svc,.cluster.local";

static CLUSTER_RANGES: OnceLock<String> = OnceLock::new();
static FORBIDDEN: OnceLock<()> = OnceLock::new();

pub type Connector = BoxCloneSyncService<Uri, TokioIo<TcpStream>, BoxError>;

/// Names the CIDRs of Services and pods. Only the first call has an effect.
pub fn set_cluster_ranges(ranges: &[&str]) {
    CLUSTER_RANGES.get_or_init(|| ranges.join(","));
}

/// From now on every [`dial`] of this process fails.
pub fn forbid_calls() {
    FORBIDDEN.get_or_init(|| ());
}

/// The value of a proxy variable, whose name may also be in lower case.
pub fn variable(name: &str) -> Option<String> {
    let value = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    value(name).or_else(|| value(&name.to_lowercase()))
}

/// `NO_PROXY`, with this machine and the cluster added.
pub fn exceptions() -> String {
    let ranges = CLUSTER_RANGES.get().map_or("", String::as_str);
    join(&[LOCAL, ranges, &variable("NO_PROXY").unwrap_or_default()])
}

/// Leaves out empty entries, which the matcher would take for the root domain.
fn join(lists: &[&str]) -> String {
    let entries = lists.iter().flat_map(|list| list.split(',')).map(str::trim);
    Vec::from_iter(entries.filter(|entry| !entry.is_empty())).join(",")
}

/// Whether `exceptions`, a list as in `NO_PROXY`, covers the host of `url`.
pub fn is_excepted(url: &Uri, exceptions: &str) -> bool {
    // The matcher applies `*` only to names, and tests its exceptions only if it has a proxy.
    let matcher = Matcher::builder()
        .all("http://proxy.invalid")
        .no(exceptions)
        .build_lossy();
    exceptions.split(',').any(|entry| entry.trim() == "*") || matcher.intercept(url).is_none()
}

/// A connector to `url`, through the proxy if there is one. None if the proxy's URL is invalid, or neither `http` nor `socks5`.
pub fn connector(
    url: &Uri,
    proxy_url: Option<&str>,
    timeout: Option<Duration>,
) -> Option<Connector> {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_connect_timeout(timeout);
    tcp.set_nodelay(true);
    let Some(proxy_url) = proxy_url else {
        return Some(Connector::new(tcp.map_err(BoxError::from)));
    };
    // The matcher separates the URL's credentials from its address.
    let proxy = Matcher::builder()
        .all(proxy_url)
        .build_lossy()
        .intercept(url)?;
    match proxy.uri().scheme_str()? {
        "http" => {
            let mut tunnel = Tunnel::new(proxy.uri().clone(), tcp);
            if let Some(credentials) = proxy.basic_auth() {
                tunnel = tunnel.with_auth(credentials.clone());
            }
            Some(Connector::new(tunnel.map_err(BoxError::from)))
        }
        "socks5" | "socks5h" => {
            let mut socks = SocksV5::new(proxy.uri().clone(), tcp);
            if let Some((user, password)) = proxy.raw_auth() {
                socks = socks.with_auth(user.to_owned(), password.to_owned());
            }
            Some(Connector::new(socks.map_err(BoxError::from)))
        }
        _ => None,
    }
}

/// Connects to the host of `url`. An `https` URL goes through `HTTPS_PROXY`, unless it is among the [`exceptions`].
pub async fn dial(url: &Uri) -> Result<Box<dyn Connection>, String> {
    if FORBIDDEN.get().is_some() {
        return Err("a rehearsal makes no outbound calls".to_owned());
    }
    let is_https = url.scheme_str() == Some("https");
    let proxy = variable("HTTPS_PROXY").filter(|_| is_https && !is_excepted(url, &exceptions()));
    // No error quotes the variable, which may hold a password.
    let connector = connector(url, proxy.as_deref(), None)
        .ok_or("HTTPS_PROXY must be an http:// or socks5:// URL")?;
    let stream = connector.oneshot(url.clone()).await.map_err(|error| {
        let (host, port) = (url.host().unwrap_or_default(), url.port_u16());
        let port = port.unwrap_or(if is_https { 443 } else { 80 });
        let via = proxy.map_or("", |_| " through HTTPS_PROXY");
        format!(
            "failed to connect to {host}:{port}{via}: {}",
            describe(&*error)
        )
    })?;
    Ok(Box::new(stream.into_inner()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_and_listed_hosts_are_not_proxied() {
        for (host, listed, expected) in [
            ("issuer.example.com", "", false),
            ("issuer.example.com.", "", false),
            ("192.0.2.7", "", false),
            ("localhost:8443", "", true),
            ("[::1]", "", true),
            ("hook.team.svc", "", true),
            ("hook.team.svc.cluster.local", "", true),
            ("10.96.0.7", "10.96.0.0/16", true),
            ("issuer.example.com", "other.test, example.com", true),
            ("notexample.com", "example.com", false),
            ("192.0.2.7", "*", true),
        ] {
            let url = format!("https://{host}").parse().unwrap();
            assert_eq!(
                is_excepted(&url, &join(&[LOCAL, listed])),
                expected,
                "{host}"
            );
        }
    }
}
