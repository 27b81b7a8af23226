//! The agent's end of a tunnel. It connects to the runtime's streaming server (exec, attach, port-forward), to a port of the pod or
//! the node, or to the agent's own endpoints (proxy), and then carries the bytes over a `Tunnel` call.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use agent_protocol::cri;
use agent_protocol::tunnel::{BACKEND_LINGER, CHUNK_BYTES, FRAME_QUEUE, is_global_unicast, pump};
use agent_streaming::{Channels, Service};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::{StreamError, view};
use crate::node::monitoring::{self, Monitor};
use crate::pods::worker::NodeContext;
use crate::proto::tunnel_request::Target;
use crate::proto::{
    PodPort, RemoteCommand, TunnelAccept, TunnelFrame, TunnelRequest, tunnel_frame,
};
use crate::runtime::StreamRequest;
use crate::runtime::observed::{Observed, Sandbox, State};
use crate::session::dial::Uplink;
use crate::unverified_tls;

/// For the runtime's answers and the connection together, and again for the `Tunnel` call.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// What a tunnel leads to, connected.
enum Backend {
    Agent,
    Runtime(Service, http::Uri, TcpStream),
    Pod(TcpStream),
    PodOverTls(Box<tokio_rustls::client::TlsStream<TcpStream>>),
}

/// Runs until the tunnel closes. An error means that it was never opened.
pub(super) async fn serve(
    context: &NodeContext,
    monitor: Arc<Monitor>,
    uplink: &Uplink,
    id: u64,
    request: TunnelRequest,
) -> Result<(), StreamError> {
    let late = |what: &str| {
        let seconds = OPEN_TIMEOUT.as_secs();
        StreamError::new(504, format!("failed to reach {what} within {seconds} s"))
    };
    let backend = timeout(OPEN_TIMEOUT, connect(context, request)).await;
    let backend = backend.map_err(|_| late("the backend"))??;

    let (outgoing, frames) = mpsc::channel(FRAME_QUEUE);
    let epoch = uplink.epoch;
    let kind = Some(tunnel_frame::Kind::Accept(TunnelAccept { epoch, id }));
    // The channel is new, so it has room and a receiver.
    let _ = outgoing.try_send(TunnelFrame { kind });
    let incoming = timeout(OPEN_TIMEOUT, uplink.dialer.tunnel(&uplink.server, frames)).await;
    let incoming = incoming
        .map_err(|_| late("the server"))?
        .map_err(|error| StreamError::new(503, format!("failed to open the tunnel: {error}")))?;

    match backend {
        Backend::Agent => {
            let (client, pumped) = tokio::io::duplex(CHUNK_BYTES);
            let serving = tokio::spawn(monitoring::serve(monitor, client));
            let _serving = AbortOnDropHandle::new(serving);
            pump(pumped, incoming, outgoing, BACKEND_LINGER).await;
        }
        Backend::Pod(stream) => pump(stream, incoming, outgoing, BACKEND_LINGER).await,
        Backend::PodOverTls(stream) => pump(stream, incoming, outgoing, BACKEND_LINGER).await,
        Backend::Runtime(service, url, runtime) => {
            let (client, pumped) = tokio::io::duplex(CHUNK_BYTES);
            let serving = agent_streaming::serve(service, client, url, runtime);
            let serving = AbortOnDropHandle::new(tokio::spawn(serving));
            pump(pumped, incoming, outgoing, BACKEND_LINGER).await;
            let _ = timeout(BACKEND_LINGER, serving).await;
        }
    }
    Ok(())
}

async fn connect(context: &NodeContext, request: TunnelRequest) -> Result<Backend, StreamError> {
    match request.target {
        Some(Target::NodeApi(_)) => return Ok(Backend::Agent),
        Some(Target::NodePort(port)) => return connect_to_node(&context.host_ip, port).await,
        _ => {}
    }
    let pod = &request.pod;
    let view = view(context, &request.uid)
        .ok_or_else(|| StreamError::new(404, format!("pod {pod:?} not found on this node")))?;
    let observed = match context.runtime.observe(&request.uid).await {
        // A pod serves its port while the runtime restarts.
        Err(_) if matches!(request.target, Some(Target::PodPort(_))) => Ok(view.observed.clone()),
        observed => observed,
    };
    let observed = observed.map_err(|error| StreamError::new(500, error.to_string()))?;
    let (service, stream) = match request.target {
        Some(Target::Exec(options)) => (
            Service::RemoteCommand(channels(&options)),
            StreamRequest::Exec(cri::ExecRequest {
                container_id: running_container(&observed, &options.container)?,
                cmd: options.command,
                tty: options.tty,
                stdin: options.stdin,
                stdout: options.stdout,
                stderr: options.stderr,
            }),
        ),
        Some(Target::Attach(options)) => (
            Service::RemoteCommand(channels(&options)),
            StreamRequest::Attach(cri::AttachRequest {
                container_id: running_container(&observed, &options.container)?,
                tty: options.tty,
                stdin: options.stdin,
                stdout: options.stdout,
                stderr: options.stderr,
            }),
        ),
        Some(Target::PortForward(options)) => (
            Service::PortForward,
            StreamRequest::PortForward(cri::PortForwardRequest {
                pod_sandbox_id: ready_sandbox(&observed, pod)?.id.clone(),
                port: options.ports.iter().map(|port| *port as i32).collect(),
            }),
        ),
        Some(Target::PodPort(port)) => {
            let sandbox = ready_sandbox(&observed, pod)?;
            let address = if view.pod.spec.host_network {
                Some(&context.host_ip)
            } else {
                sandbox.ips.first()
            };
            let none = || StreamError::new(503, format!("pod {pod:?} has no IP address"));
            return connect_to("pod", address.ok_or_else(none)?, port).await;
        }
        Some(Target::NodeApi(_) | Target::NodePort(_)) | None => {
            let message = "the agent does not support this kind of stream; upgrade it";
            return Err(StreamError::new(501, message.to_owned()));
        }
    };
    let failed = |error: &dyn fmt::Display| {
        let message = format!("failed to reach the runtime's streaming server: {error}");
        StreamError::new(500, message)
    };
    let url = context.runtime.stream_url(stream).await;
    let url = url.map_err(|error| StreamError::new(500, error.to_string()))?;
    let url: http::Uri = url.parse().map_err(|error| failed(&error))?;
    let address = url.authority().map_or("", http::uri::Authority::as_str);
    let runtime = TcpStream::connect(address).await;
    let runtime = runtime.map_err(|error| failed(&error))?;
    runtime.set_nodelay(true).map_err(|error| failed(&error))?;
    Ok(Backend::Runtime(service, url, runtime))
}

/// Like kube-apiserver, it reaches nothing that listens only for the machine itself or its link.
async fn connect_to_node(address: &str, to: PodPort) -> Result<Backend, StreamError> {
    if !address.parse().is_ok_and(is_global_unicast) {
        return Err(StreamError::new(400, "address not allowed".to_owned()));
    }
    connect_to("node", address, to).await
}

async fn connect_to(noun: &str, address: &str, to: PodPort) -> Result<Backend, StreamError> {
    let connecting = async {
        let port = u16::try_from(to.port).map_err(std::io::Error::other)?;
        let stream = TcpStream::connect((address, port)).await?;
        stream.set_nodelay(true)?;
        std::io::Result::Ok(if to.tls {
            Backend::PodOverTls(Box::new(
                unverified_tls::connect(stream, address, &[]).await?,
            ))
        } else {
            Backend::Pod(stream)
        })
    };
    connecting.await.map_err(|error| {
        let port = to.port;
        let message = format!("error trying to reach the {noun} at {address}:{port}: {error}");
        StreamError::new(503, message)
    })
}

fn channels(options: &RemoteCommand) -> Channels {
    Channels {
        stdin: options.stdin,
        stdout: options.stdout,
        stderr: options.stderr,
        tty: options.tty,
    }
}

fn running_container(observed: &Observed, name: &str) -> Result<String, StreamError> {
    let mut containers = observed.containers.iter();
    let running = containers.find(|one| one.name == name && one.state == State::Running);
    let message = || format!("container not found ({name:?}): it is not running");
    let running = running.ok_or_else(|| StreamError::new(400, message()))?;
    Ok(running.id.clone())
}

fn ready_sandbox<'a>(observed: &'a Observed, pod: &str) -> Result<&'a Sandbox, StreamError> {
    let ready = observed.sandboxes.iter().filter(|sandbox| sandbox.ready);
    let newest = ready.max_by_key(|sandbox| sandbox.attempt);
    newest.ok_or_else(|| StreamError::new(400, format!("pod {pod:?} is not running")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_routable_node_address_is_proxied() {
        for (address, expected) in [
            ("192.0.2.1", true),
            ("2001:db8::1", true),
            ("127.0.0.1", false),
            ("169.254.0.7", false),
            ("0.0.0.0", false),
            ("::1", false),
            ("fe80::1", false),
        ] {
            let found = is_global_unicast(address.parse().unwrap());
            assert_eq!(found, expected, "{address}");
        }
    }
}
