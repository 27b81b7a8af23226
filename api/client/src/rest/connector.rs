//! Opens the TCP connections to a server: directly, or through the kubeconfig's `proxy-url`.

use std::time::Duration;

use anyhow::{Result, bail};
use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceExt};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

pub type Connector = BoxCloneSyncService<Uri, TokioIo<TcpStream>, BoxError>;

pub fn to(server: &Uri, proxy_url: Option<&Uri>) -> Result<Connector> {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
    tcp.set_nodelay(true);
    let Some(proxy_url) = proxy_url else {
        return Ok(Connector::new(tcp.map_err(BoxError::from)));
    };
    // The matcher separates the URL's credentials from its address.
    let matcher = Matcher::builder().all(proxy_url.to_string()).build();
    match (proxy_url.scheme_str(), matcher.intercept(server)) {
        (Some("http"), Some(proxy)) => {
            let mut tunnel = Tunnel::new(proxy.uri().clone(), tcp);
            if let Some(credentials) = proxy.basic_auth() {
                tunnel = tunnel.with_auth(credentials.clone());
            }
            Ok(Connector::new(tunnel.map_err(BoxError::from)))
        }
        (Some("socks5"), Some(proxy)) => {
            let mut socks = SocksV5::new(proxy.uri().clone(), tcp);
            if let Some((user, password)) = proxy.raw_auth() {
                socks = socks.with_auth(user.to_owned(), password.to_owned());
            }
            Ok(Connector::new(socks.map_err(BoxError::from)))
        }
        _ => bail!("proxy-url in the kubeconfig must start with http:// or socks5://"),
    }
}
