//! Calls `grpc.health.v1.Health/Check` without TLS, for a gRPC probe.

use std::time::Duration;

use http::uri::PathAndQuery;
use tokio::time::{Instant, timeout_at};
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use super::http_get::user_agent;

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
pub(super) async fn check(address: &str, service: &str, limit: Duration) -> Result<(), String> {
    let deadline = Instant::now() + limit;
    let channel = match timeout_at(deadline, connect(address)).await {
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
    match timeout_at(deadline, call(channel, service)).await {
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

async fn connect(address: &str) -> Result<Channel, tonic::transport::Error> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    let endpoint = endpoint.user_agent(user_agent("kube-probe"))?;
    endpoint.connect().await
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
