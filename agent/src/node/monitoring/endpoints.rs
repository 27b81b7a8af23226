//! Answers an authorized request to the node's endpoints.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::io::DuplexStream;

use super::{
    Monitor, agent_metrics, cadvisor, disks, exposition, lock, resource_metrics, stats, summary,
};

pub(super) const TEXT: &str = "text/plain; charset=utf-8";
const PATHS: &str = "/configz, /healthz, /metrics, /metrics/cadvisor, /metrics/probes, /metrics/resource, /metrics/slis, /pods and /stats/summary";

pub(super) type Answer = Response<Full<Bytes>>;

/// Runs until the connection closes.
pub(crate) async fn serve(monitor: Arc<Monitor>, connection: DuplexStream) {
    let service = service_fn(move |request: Request<Incoming>| {
        let (monitor, (head, _)) = (monitor.clone(), request.into_parts());
        async move { Ok::<_, Infallible>(answer(&monitor, &head.method, &head.uri).await) }
    });
    let serving = http1::Builder::new().serve_connection(TokioIo::new(connection), service);
    if let Err(error) = serving.await {
        tracing::debug!(%error, "failed to answer a request of the node proxy");
    }
}

pub(super) async fn answer(monitor: &Arc<Monitor>, method: &Method, uri: &Uri) -> Answer {
    if method != Method::GET && method != Method::HEAD {
        let message = "the node's endpoints are read-only\n".to_owned();
        let mut refusal = respond(StatusCode::METHOD_NOT_ALLOWED, TEXT, message);
        let allowed = HeaderValue::from_static("GET, HEAD");
        refusal.headers_mut().insert(header::ALLOW, allowed);
        return refusal;
    }
    let metrics = |page: String| respond(StatusCode::OK, exposition::CONTENT_TYPE, page);
    let outcome = match uri.path().trim_end_matches('/') {
        "/healthz" => health(monitor).await,
        "/configz" => Ok(json(&monitor.config)),
        "/pods" => {
            let views = monitor.views();
            Ok(json(&lock(&monitor.pods).render(&views)))
        }
        "/metrics" => {
            let disks = disks::current(monitor).await;
            Ok(metrics(agent_metrics::render(monitor, &disks)))
        }
        "/metrics/cadvisor" => {
            let monitor = monitor.clone();
            let page = tokio::task::spawn_blocking(move || cadvisor::render(&monitor)).await;
            page.map(metrics).map_err(|panic| panic.to_string())
        }
        "/metrics/probes" => Ok(metrics(agent_metrics::probes(&monitor.views()))),
        "/metrics/slis" => {
            let (is_healthy, mut page) =
                (health(monitor).await.is_ok(), exposition::Page::default());
            page.gauge("kubernetes_healthcheck", "1 if the check passes, else 0.")
                .sample(
                    &[("name", "runtime"), ("type", "healthz")],
                    u8::from(is_healthy),
                );
            Ok(metrics(page.finish()))
        }
        "/metrics/resource" => {
            let stats = stats::gather(monitor).await;
            stats.map(|stats| metrics(resource_metrics::render(&stats)))
        }
        "/stats/summary" => stats_summary(monitor, uri).await,
        _ => {
            let message = format!("404 page not found: the node serves {PATHS}\n");
            Ok(respond(StatusCode::NOT_FOUND, TEXT, message))
        }
    };
    outcome.unwrap_or_else(|error| respond(StatusCode::INTERNAL_SERVER_ERROR, TEXT, error + "\n"))
}

async fn health(monitor: &Monitor) -> Result<Answer, String> {
    let status = monitor.context.runtime.status().await;
    match status.map_or_else(|error| Some(error.to_string()), |status| status.not_ready) {
        None => Ok(respond(StatusCode::OK, TEXT, "ok".to_owned())),
        Some(cause) => Err(format!("[-]runtime failed: {cause}\nhealthz check failed")),
    }
}

async fn stats_summary(monitor: &Arc<Monitor>, uri: &Uri) -> Result<Answer, String> {
    let mut parameters = uri.query().unwrap_or_default().split('&');
    let disks = if parameters.any(|parameter| parameter == "only_cpu_and_memory=true") {
        None
    } else {
        Some(disks::current(monitor).await)
    };
    let stats = stats::gather(monitor).await?;
    if let Some(error) = &stats.runtime_error {
        return Err(format!("failed to list pod stats: {error}"));
    }
    let summary = summary::render(&monitor.node_name, &stats, disks.as_deref());
    Ok(json(&summary))
}

fn json(body: &Value) -> Answer {
    respond(StatusCode::OK, "application/json", body.to_string())
}

pub(super) fn respond(code: StatusCode, content_type: &'static str, body: String) -> Answer {
    let mut response = Response::new(Full::from(body));
    *response.status_mut() = code;
    let content_type = HeaderValue::from_static(content_type);
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, content_type);
    response
}
