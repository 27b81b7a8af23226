//! Calls `grpc.health.v1.Health/Check` for a gRPC probe. With TLS, the certificate is not verified, as in Kubernetes.

use std::time::Duration;

use http::uri::{PathAndQuery, Uri};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;
use tower::service_fn;
use types::pod;

use super::http_get::user_agent;
use crate::unverified_tls;

/// `ServingStatus`, by number.
const STATUSES: [&str; 4] = ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"];

#[derive(Clone, PartialEq, prost::Message)]
struct HealthCheckRequest {
    #[prost(string, tag = "1")]
    service: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct HealthCheckResponse {
    #[prost(uint32, tag = "1")]
    status: u32,
}

/// The error is the message of the failed probe.
pub(super) async fn check(address: &str, probe: &pod::Grpc, limit: Duration) -> Result<(), String> {
    let deadline = Instant::now() + limit;
    let channel = match timeout_at(deadline, connect(address, probe.uses_tls())).await {
        Ok(Ok(channel)) => channel,
        Ok(Err(error)) => {
            let cause =
                std::error::Error::source(&error).map_or(error.to_string(), ToString::to_string);
            return Err(format!(
                "error: failed to connect service at {address:?}: {cause}"
            ));
        }
        Err(_) => {
            return Err(format!(
                "timeout: failed to connect service {address:?} within {limit:?}: context deadline exceeded"
            ));
        }
    };
    match timeout_at(deadline, call(channel, &probe.service)).await {
        Ok(Ok(number)) => match STATUSES.get(number as usize).copied().unwrap_or("UNKNOWN") {
            "SERVING" => Ok(()),
            status => Err(format!("service unhealthy (responded with {status:?})")),
        },
        Ok(Err(status)) if status.code() == Code::Unimplemented => Err(format!(
            "error: this server does not implement the grpc health protocol (grpc.health.v1.Health): {}",
            status.message()
        )),
        Ok(Err(status)) => Err(format!(
            "error: health rpc probe failed: rpc error: code = {:?} desc = {}",
            status.code(),
            status.message()
        )),
        Err(_) => Err(format!(
            "timeout: health rpc did not complete within {limit:?}"
        )),
    }
}

async fn connect(address: &str, uses_tls: bool) -> Result<Channel, tonic::transport::Error> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    let endpoint = endpoint.user_agent(user_agent("kube-probe"))?;
    if !uses_tls {
        return endpoint.connect().await;
    }

    // tonic would verify the certificate of an `https` endpoint, so only the requests have that scheme.
    let origin = Endpoint::from_shared(format!("https://{address}"))?;
    let connector = service_fn(|uri: Uri| async move {
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let stream = TcpStream::connect((host, uri.port_u16().unwrap_or_default())).await?;
        let stream = unverified_tls::connect(stream, host, &["h2"]).await;
        stream.map(TokioIo::new)
    });
    let endpoint = endpoint.origin(origin.uri().clone());
    endpoint.connect_with_connector(connector).await
}

async fn call(channel: Channel, service: &str) -> Result<u32, Status> {
    let mut client = Grpc::new(channel);
    let ready = client.ready().await;
    ready.map_err(|error| Status::unavailable(error.to_string()))?;
    let request = Request::new(HealthCheckRequest {
        service: service.to_owned(),
    });
    let path = PathAndQuery::from_static("/grpc.health.v1.Health/Check");
    let codec = ProstCodec::<HealthCheckRequest, HealthCheckResponse>::default();
    let response = client.unary(request, path, codec).await?;
    Ok(response.into_inner().status)
}
