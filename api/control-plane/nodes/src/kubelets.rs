//! Reaches the nodes that run a stock kubelet, by dialling them as kube-apiserver does.
//!
//! A node chooses its own address and port. So a request is sent only to a peer whose certificate is not a server's or another node's, and
//! no redirect is followed.

mod streams;
mod usage;

use agent_protocol::tunnel::is_global_unicast;
use apiserver::node_streams::StreamError;
use apiserver::registry::Registry;
use bytes::Bytes;
use eventstore::{Key, View};
use http::{Request, header};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use security::authority::{Issued, NODE_USER_PREFIX};
use security::https::{self, ClientIdentity, Connection};
use security::revocation::Connections;
use security::tls::{Identity, IdentityFiles};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;
use types::json::{items, text};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_REFUSAL_BYTES: usize = 16 << 10;

pub struct Kubelets {
    registry: Registry,
    /// Read for each connection, so that they rotate without a restart.
    files: IdentityFiles,
    connections: Connections,
    usage: usage::Cache,
}

pub(crate) struct Kubelet {
    all: Arc<Kubelets>,
    node: String,
    address: SocketAddr,
}

impl Kubelets {
    /// `files` has the kubelets' CA, and the certificate that they are shown.
    pub fn new(
        registry: Registry,
        files: IdentityFiles,
        connections: Connections,
    ) -> Result<Self, String> {
        let (ca, identity) = credentials(&files)?;
        https::connector(&ca, Some(&identity)).map_err(|why| {
            format!(
                "failed to use {} and {} for kubelets: {why}",
                files.ca.display(),
                files.cert.display()
            )
        })?;
        Ok(Self {
            registry,
            files,
            connections,
            usage: usage::Cache::default(),
        })
    }

    pub(crate) fn find(self: &Arc<Self>, view: &View, node: &str) -> Option<Kubelet> {
        if view
            .session(node)
            .is_some_and(|session| session.lost.is_none())
            || !self.registry.may_call_out()
        {
            return None;
        }
        let status = view.get(&Key::new("nodes", "", node))?.to_value()["status"].take();
        let port =
            u16::try_from(status["daemonEndpoints"]["kubeletEndpoint"]["Port"].as_u64()?).ok()?;
        let of_type = |kind: &str| {
            items(&status["addresses"])
                .iter()
                .find(|it| it["type"] == kind)
        };
        let address: IpAddr =
            text(&of_type("InternalIP").or_else(|| of_type("ExternalIP"))?["address"])
                .parse()
                .ok()?;
        let is_agent = text(&status["nodeInfo"]["kubeletVersion"]).contains("-reckon-");
        (port != 0 && !is_agent).then(|| Kubelet {
            all: self.clone(),
            node: node.to_owned(),
            address: (address, port).into(),
        })
    }
}

fn credentials(files: &IdentityFiles) -> Result<(Vec<u8>, ClientIdentity), String> {
    let Identity {
        ca_pem,
        cert_pem,
        key_pem,
    } = Identity::read(files).map_err(|error| error.to_string())?;
    // No certificate would stand for the system's trust roots.
    if https::certificates(&ca_pem).is_empty() {
        return Err(format!("{} has no PEM certificate", files.ca.display()));
    }
    Ok((ca_pem, ClientIdentity { cert_pem, key_pem }))
}

async fn dial(address: SocketAddr) -> Result<TcpStream, String> {
    if !is_global_unicast(address.ip()) {
        return Err("loopback and link-local addresses are not allowed".to_owned());
    }
    let stream = TcpStream::connect(address)
        .await
        .and_then(|stream| stream.set_nodelay(true).map(|()| stream));
    stream.map_err(|error| error.to_string())
}

async fn in_time<T>(connecting: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    timeout(CONNECT_TIMEOUT, connecting)
        .await
        .unwrap_or_else(|_| Err(format!("no connection within {CONNECT_TIMEOUT:?}")))
}

impl Kubelet {
    fn unreachable(&self, why: impl std::fmt::Display) -> StreamError {
        StreamError::unavailable(format!(
            "failed to reach the kubelet of node {:?} at {}: {why}",
            self.node, self.address
        ))
    }

    async fn connect(&self) -> Result<Box<dyn Connection>, StreamError> {
        let connecting = async {
            let (ca, identity) = credentials(&self.all.files)?;
            let stream = https::connector(&ca, Some(&identity))?
                .connect(self.address.ip().into(), dial(self.address).await?)
                .await;
            let stream = stream.map_err(|error| format!("{error}; it needs serverTLSBootstrap and an approved request in 'kubectl get csr', or --kubelet-certificate-authority"))?;
            let peer = stream
                .get_ref()
                .1
                .peer_certificates()
                .and_then(|chain| Issued::from_der(chain.first()?));
            let peer = peer.ok_or("its certificate is unreadable")?;
            if peer.is_server
                || peer
                    .name
                    .strip_prefix(NODE_USER_PREFIX)
                    .is_some_and(|name| name != self.node)
            {
                return Err(format!("the certificate there belongs to {}", peer.name));
            }
            match self
                .all
                .connections
                .revocations(&self.all.registry.replica().view())
                .find(&peer)
            {
                Some(revocation) => Err(revocation.message()),
                None => Ok(stream),
            }
        };
        Ok(Box::new(
            in_time(connecting)
                .await
                .map_err(|why| self.unreachable(why))?,
        ))
    }

    /// The body of a successful answer.
    async fn get(&self, path: &str) -> Result<Incoming, StreamError> {
        let request = Request::get(path)
            .header(header::HOST, self.address.to_string())
            .body(Empty::<Bytes>::new());
        let request = request.map_err(|error| self.unreachable(error))?;
        let handshake = hyper::client::conn::http1::handshake(TokioIo::new(self.connect().await?));
        let (mut sender, connection) = handshake.await.map_err(|error| self.unreachable(error))?;
        tokio::spawn(connection);
        let (head, body) = sender
            .send_request(request)
            .await
            .map_err(|error| self.unreachable(error))?
            .into_parts();
        if head.status.is_success() {
            return Ok(body);
        }
        let body = Limited::new(body, MAX_REFUSAL_BYTES).collect().await;
        let message = https::quote(&body.map_or_default(|it| it.to_bytes()));
        Err(match head.status.as_u16() {
            code @ (400 | 404) => StreamError { code, message },
            _ => self.unreachable(format!("it answered {}: {message}", head.status)),
        })
    }
}
