//! Runs one probe or lifecycle hook once, with the kubelet's results and messages.

use std::time::Duration;

use http::Version;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use types::pod::{Container, Hook, HttpGet, Port, Probe};

use super::{Target, grpc, http_get};

/// As much of a failed command's output as an event shows.
const MAX_OUTPUT_BYTES: usize = 1024;
/// Tries of a probe that could not be run, before its period is skipped.
const MAX_TRIES: usize = 3;
/// The runtime gets this much longer than a command's timeout to report it.
const RUNTIME_SLACK: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Response {
    Success,
    /// It counts as a success.
    Warning(String),
    Failure(String),
    /// The probe could not be run. That says nothing about the container, and counts neither way.
    Error(String),
}

pub(super) async fn probe(target: &Target, probe: &Probe) -> Response {
    let mut tries = 1;
    loop {
        match try_probe(target, probe)
            .await
            .unwrap_or_else(Response::Error)
        {
            Response::Error(_) if tries < MAX_TRIES => tries += 1,
            response => return response,
        }
    }
}

async fn try_probe(target: &Target, probe: &Probe) -> Result<Response, String> {
    let limit = Duration::from_secs(u64::from(probe.timeout_seconds.unwrap_or(1).max(1)));
    if let Some(exec) = &probe.exec {
        return Ok(command(target, &expanded(&exec.command, &target.spec)?, limit).await);
    }
    if let Some(get) = &probe.http_get {
        let url = url_of(target, get)?;
        let version = if get.uses_h2c() {
            Version::HTTP_2
        } else {
            Version::HTTP_11
        };
        let reply = match http_get::send(&url, get, version, "kube-probe", limit).await {
            Ok(reply) => reply,
            Err(message) => return Ok(Response::Failure(message)),
        };
        let body = reply.body;
        return Ok(match reply.status {
            200..300 => Response::Success,
            300..400 => {
                Response::Warning(format!("Probe terminated redirects, Response body: {body}"))
            }
            code => Response::Failure(format!("HTTP probe failed with statuscode: {code}")),
        });
    }
    if let Some(socket) = &probe.tcp_socket {
        let address = address(target, &socket.host, &socket.port)?;
        return Ok(match timeout(limit, TcpStream::connect(&address)).await {
            Ok(Ok(_)) => Response::Success,
            Ok(Err(error)) => Response::Failure(format!("dial tcp {address}: {error}")),
            Err(_) => Response::Failure(format!("dial tcp {address}: i/o timeout")),
        });
    }
    let health = probe.grpc.as_ref().ok_or("missing probe handler")?;
    let port =
        u16::try_from(health.port).map_err(|_| format!("invalid port number: {}", health.port))?;
    let address = address(target, "", &Port::Number(port))?;
    let checked = grpc::check(&address, health, limit).await;
    Ok(checked.map_or_else(Response::Failure, |()| Response::Success))
}

/// Runs a postStart or preStop hook within `limit`. Any HTTP response is a success, whatever its status.
pub async fn run_hook(target: &Target, hook: &Hook, limit: Duration) -> Result<(), String> {
    if let Some(exec) = &hook.exec {
        return match command(target, &exec.command, limit).await {
            Response::Success | Response::Warning(_) => Ok(()),
            Response::Failure(text) | Response::Error(text) => Err(format!(
                "Exec lifecycle hook ([{}]) failed: {text}",
                exec.command.join(" ")
            )),
        };
    }
    if let Some(get) = &hook.http_get {
        let url = url_of(target, get)?;
        let reply = http_get::send(&url, get, Version::HTTP_11, "kube-lifecycle", limit).await;
        let failed = |error: String| format!("HTTP lifecycle hook ({}) failed: {error}", get.path);
        return reply.map(drop).map_err(failed);
    }
    let pause = hook.sleep.as_ref();
    let pause = pause.ok_or("Cannot run handler: a hook needs exec, httpGet or sleep")?;
    sleep(Duration::from_secs(pause.seconds).min(limit)).await;
    Ok(())
}

/// `$(NAME)` stands for the literal value of a variable in the spec.
fn expanded(command: &[String], spec: &Container) -> Result<Vec<String>, String> {
    let variables = spec.env.iter().map(|it| (&*it.name, &*it.value));
    crate::env::expand_all(command, variables).map_err(|error| error.to_string())
}

async fn command(target: &Target, command: &[String], limit: Duration) -> Response {
    let begin = Instant::now();
    let run = target.runtime.exec(&target.container_id, command, limit);
    match timeout(limit + RUNTIME_SLACK, run).await {
        Ok(Ok(output)) if output.exit_code == 0 => Response::Success,
        Ok(Ok(output)) => {
            let mut text = output.stdout;
            text.extend(output.stderr);
            text.truncate(MAX_OUTPUT_BYTES);
            Response::Failure(String::from_utf8_lossy(&text).into_owned())
        }
        Ok(Err(error)) if begin.elapsed() < limit => Response::Error(error.to_string()),
        Ok(Err(_)) | Err(_) => Response::Failure(format!(
            "command timed out: {:?} timed out after {limit:?}",
            command.join(" ")
        )),
    }
}

/// `host:port`. An empty host is the pod's address.
fn address(target: &Target, host: &str, port: &Port) -> Result<String, String> {
    let host = if host.is_empty() {
        target.ip.as_str()
    } else {
        host
    };
    if host.is_empty() {
        return Err("the pod has no IP address".to_owned());
    }
    let port = port.resolve(&target.spec);
    let port = port.ok_or("the container has no port of that name")?;
    Ok(if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    })
}

fn url_of(target: &Target, get: &HttpGet) -> Result<url::Url, String> {
    let secure = get.scheme.eq_ignore_ascii_case("https");
    let scheme = if secure { "https" } else { "http" };
    let address = address(target, &get.host, &get.port)?;
    let path = get.path.trim_prefix('/');
    let text = format!("{scheme}://{address}/{path}");
    url::Url::parse(&text).map_err(|error| format!("parse {text:?}: {error}"))
}
