//! Logs and tunnels on a kubelet's node. Its pods are dialled directly, so the server needs a route to them.

use super::{Kubelet, dial, in_time};
use agent_protocol::proto::tunnel_request::Target;
use agent_protocol::proto::{PodPort, RemoteCommand, TunnelRequest};
use agent_protocol::tunnel::{CHUNK_BYTES, splice};
use agent_streaming::{Channels, Service};
use apiserver::node_streams::{LogStream, LogsRequest, StreamError, Tunnel};
use eventstore::Key;
use futures::{StreamExt, TryStreamExt};
use http_body_util::BodyExt;
use security::https::{self, Connection};
use shares::Share;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use types::json::text;
use url::form_urlencoded::Serializer;

impl Kubelet {
    pub(crate) async fn logs(self, request: &LogsRequest) -> Result<LogStream, StreamError> {
        let flags = [
            ("follow", request.follow),
            ("previous", request.previous),
            ("timestamps", request.timestamps),
        ];
        let numbers = [
            ("tailLines", request.tail_lines),
            ("sinceSeconds", request.since_seconds),
            ("limitBytes", request.limit_bytes),
        ];
        let query = Serializer::new(String::new())
            .extend_pairs(flags.map(|(name, value)| (name, value.to_string())))
            .extend_pairs(
                numbers
                    .iter()
                    .filter_map(|(name, value)| Some((name, (*value)?.to_string()))),
            )
            .extend_pairs(request.since_time.iter().map(|time| ("sinceTime", time)))
            .finish();
        let body = self
            .get(&format!(
                "/containerLogs/{}/{}/{}?{query}",
                request.namespace, request.pod, request.container
            ))
            .await?;
        Ok(body
            .into_data_stream()
            .map_err(move |error| self.unreachable(error))
            .boxed())
    }

    pub(crate) async fn tunnel(
        self,
        request: TunnelRequest,
        permit: Arc<Share>,
    ) -> Result<Tunnel, StreamError> {
        let pod = format!("{}/{}/{}", request.namespace, request.pod, request.uid);
        let stream = match &request.target {
            Some(Target::Exec(options)) => Some(remote_command(&format!("exec/{pod}"), options)),
            Some(Target::Attach(options)) => {
                Some(remote_command(&format!("attach/{pod}"), options))
            }
            Some(Target::PortForward(options)) => {
                let ports = Vec::from_iter(options.ports.iter().map(|port| format!("port={port}")));
                Some((
                    Service::PortForward,
                    format!("portForward/{pod}?{}", ports.join("&")),
                ))
            }
            Some(Target::PodPort(_) | Target::NodePort(_) | Target::NodeApi(_)) | None => None,
        };
        let stream = stream.map(|(service, path)| {
            format!("https://{}/{path}", self.address)
                .parse::<http::Uri>()
                .map(|url| (service, url))
        });
        let stream = stream
            .transpose()
            .map_err(|error| self.unreachable(error))?;
        let backend = match request.target {
            Some(Target::PodPort(to)) => connect_to(self.pod_address(&request)?, to).await?,
            Some(Target::NodePort(to)) if to.port != u32::from(self.address.port()) => {
                connect_to(self.address.ip(), to).await?
            }
            _ => self.connect().await?,
        };
        let ((io, client), held) = (tokio::io::duplex(CHUNK_BYTES), permit.clone());
        tokio::spawn(async move {
            match stream {
                Some((service, url)) => agent_streaming::serve(service, client, url, backend).await,
                None => splice(client, backend).await,
            }
            drop(held);
        });
        Ok(Tunnel { io, permit })
    }

    fn pod_address(&self, request: &TunnelRequest) -> Result<IpAddr, StreamError> {
        let key = Key::new("pods", request.namespace.as_str(), request.pod.as_str());
        let pod = self
            .all
            .registry
            .replica()
            .view()
            .get(&key)
            .map_or_default(|pod| pod.to_value());
        // An ended pod's address may be another's by now.
        let address = text(&pod["status"]["podIP"])
            .parse()
            .ok()
            .filter(|_| !matches!(text(&pod["status"]["phase"]), "Succeeded" | "Failed"));
        address.ok_or_else(|| {
            StreamError::unavailable(format!("pod {:?} has no IP address", request.pod))
        })
    }
}

fn remote_command(path: &str, options: &RemoteCommand) -> (Service, String) {
    let RemoteCommand {
        stdin,
        stdout,
        stderr,
        tty,
        ..
    } = *options;
    let channels = [
        ("input", stdin),
        ("output", stdout),
        ("error", stderr),
        ("tty", tty),
    ];
    let query = Serializer::new(String::new())
        .extend_pairs(options.command.iter().map(|word| ("command", word)))
        .extend_pairs(
            channels
                .iter()
                .filter(|(_, is_on)| *is_on)
                .map(|(name, _)| (name, "1")),
        )
        .finish();
    (
        Service::RemoteCommand(Channels {
            stdin,
            stdout,
            stderr,
            tty,
        }),
        format!("{path}/{}?{query}", options.container),
    )
}

/// Shows no client certificate, and verifies none, as an agent does.
async fn connect_to(address: IpAddr, to: PodPort) -> Result<Box<dyn Connection>, StreamError> {
    let peer = SocketAddr::new(address, to.port as u16);
    let connecting = async {
        let stream: Box<dyn Connection> = Box::new(dial(peer).await?);
        if to.tls {
            https::secure(
                &https::unverified_connector(None)?,
                &address.to_string(),
                stream,
            )
            .await
        } else {
            Ok(stream)
        }
    };
    in_time(connecting).await.map_err(|why| {
        StreamError::unavailable(format!(
            "error trying to reach {peer} from the server, because its node has no agent: {why}"
        ))
    })
}
