//! Runs a fork: one server on loopback, and a simulated node for each Node that is Ready.

use std::convert::Infallible;
use std::ffi::OsString;
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use agent::simulated::run_stand_ins;
use agent::{Credentials, SimulatedConfig, TonicDialer};
use anyhow::{Context, Result, bail};
use recovery::new_cluster::fork::Forked;
use serde_json::{Value, json};
use server::listener::{self, Limits};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use types::json::items;

use super::directory::{Directory, LOG_FILE};
use crate::cli::progress::Progress;
use crate::files;
use crate::logging::LogArgs;
use crate::pki::Pki;
use client::kubeconfig::{ADMIN_FILE, ALIAS};
use client::output::{self, Format, shell_quote, yaml};
use client::rest::Client;

const SERVER_NAME: &str = "fork";
const READY_TIMEOUT: Duration = Duration::from_secs(180);
const POLL: Duration = Duration::from_millis(100);

/// Port 0 takes a free one.
pub fn bind(port: u16) -> Result<TcpListener> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    listener::bind(address)
        .with_context(|| format!("failed to listen on {address}; choose another --api-port"))
}

/// Returns once `stop` has resolved and the server has stopped.
pub async fn run(
    socket: TcpListener,
    directory: &Directory,
    forked: &Forked,
    format: Option<Format>,
    kms_endpoint: Option<&str>,
    stop: impl Future<Output = ()>,
) -> Result<()> {
    let nodes = async |ready: Ready| run_nodes(directory, forked, ready, format).await;
    with_server(socket, directory, forked, kms_endpoint, stop, nodes)
        .await
        .map(drop)
}

/// A fork's server that is ready, and whose directory has a kubeconfig.
pub struct Ready {
    pki: Pki,
    url: String,
    client: Client,
}

/// Runs the server until `work` ends. None: `stop` resolved first.
pub async fn with_server<T>(
    socket: TcpListener,
    directory: &Directory,
    forked: &Forked,
    kms_endpoint: Option<&str>,
    stop: impl Future<Output = ()>,
    work: impl AsyncFnOnce(Ready) -> Result<T>,
) -> Result<Option<T>> {
    let address = socket.local_addr()?;
    log_to_file(directory)?;
    let pki = Pki::open(directory.root(), None, SystemTime::now().into())?;
    let mut flags = server_flags(directory, forked, &pki, address)?;
    flags.extend(kms_endpoint.map(|endpoint| format!("--kms-endpoint={endpoint}").into()));
    let config = crate::cli::server::config_of(flags).await?;
    let (stop_server, stopped) = oneshot::channel::<()>();
    let stopped = async move { drop(stopped.await) };
    let serving = server::server::run_on(socket, Limits::of_process, config, stopped);
    let mut serving = tokio::spawn(serving);
    let url = format!("https://{address}");
    let working = async { work(wait_until_ready(directory, pki, url).await?).await };
    let result = tokio::select! {
        ended = &mut serving => {
            ended??;
            bail!("the fork's server stopped unexpectedly");
        }
        done = working => done.map(Some),
        stopped = tasks::supervise(stop) => stopped.map(|()| None).map_err(Into::into),
    };
    drop(stop_server);
    serving.await??;
    result
}

/// The server does not get the CA's key, so it cannot admit an agent or another server.
fn server_flags(
    directory: &Directory,
    forked: &Forked,
    pki: &Pki,
    address: SocketAddr,
) -> Result<Vec<OsString>> {
    let pair = pki.server("server", SERVER_NAME, &[address.ip().to_string()])?;
    let mut flags: Vec<OsString> = vec![
        format!("--name={SERVER_NAME}").into(),
        format!("--listen={address}").into(),
        format!("--initial-cluster={SERVER_NAME}={address}").into(),
    ];
    for (flag, path) in [
        ("--data-dir", directory.server_data()),
        ("--ca", pki.authority()),
        ("--cert", pair.certificate),
        ("--key", pair.key),
    ] {
        flags.extend([flag.into(), path.into()]);
    }
    // A source that has recorded only a Service range allocates no pod CIDRs.
    if let Some(range) = forked.cluster_cidr.as_deref().or(forked
        .service_cidr
        .as_ref()
        .map(|_| settings::ranges::NO_PODS))
    {
        flags.push(format!("--cluster-cidr={range}").into());
    }
    if let Some(range) = &forked.service_cidr {
        flags.push(format!("--service-cidr={range}").into());
    }
    // A fork has the classes of its source, and no others.
    flags.push("--no-default-storage-class".into());
    if !forked.load_balancer {
        flags.push("--no-load-balancer".into());
    }
    Ok(flags)
}

/// Prints how to use the fork, and runs the nodes for ever.
async fn run_nodes(
    directory: &Directory,
    forked: &Forked,
    Ready { pki, url, client }: Ready,
    format: Option<Format>,
) -> Result<Infallible> {
    let path = directory.root().join(ADMIN_FILE);
    let nodes = ready_nodes(&client).await?;
    let answer = json!({
        "kubeconfig": path, "server": url, "cluster": forked.cluster, "sourceCluster": forked.source_cluster,
        "at": forked.at, "atTime": forked.at_time, "simulatedNodes": nodes.len(),
    });
    output::print(format, &answer, || {
        format!(
            "ready: a fork of cluster {} as of revision {} ({}), with {} simulated node{}; next: export KUBECONFIG={} && kubectl get pods -A\n",
            forked.source_cluster,
            forked.at,
            forked.at_time,
            nodes.len(),
            if nodes.len() == 1 { "" } else { "s" },
            shell_quote(&path.to_string_lossy())
        )
    })?;
    let pair = pki.simulated_nodes()?;
    let dialer = Arc::new(TonicDialer::new(&Credentials {
        ca_pem: pki.authority_pem().into(),
        certificate_pem: pair.certificate_pem.into(),
        key_pem: pair.key_pem.into(),
    }));
    let config = SimulatedConfig {
        servers: vec![url],
        ..SimulatedConfig::default()
    };
    run_stand_ins(config, nodes, dialer, Arc::new(|| SystemTime::now().into())).await;
    bail!("the simulated nodes stopped unexpectedly")
}

async fn wait_until_ready(directory: &Directory, pki: Pki, url: String) -> Result<Ready> {
    let path = directory.root().join(ADMIN_FILE);
    let mut config = pki.admin_kubeconfig(&path, &[(SERVER_NAME.to_owned(), url.clone())])?;
    // So that a prompt tells the fork from its source.
    config.current_context = config
        .current_context
        .filter(|name| name != ALIAS)
        .or(Some(SERVER_NAME.to_owned()));
    files::replace(&path, yaml(&config)?.as_bytes(), 0o600, |_| Ok(()))?;
    let client = Client::new(&config, Some(ALIAS))?;
    let _progress = Progress::start("Starting the fork");
    let is_ready = async {
        for server in client.servers() {
            while !server.is_ok("/readyz").await {
                sleep(POLL).await;
            }
        }
    };
    let limit_s = READY_TIMEOUT.as_secs();
    let waited = timeout(READY_TIMEOUT, is_ready).await;
    waited.with_context(|| format!("the fork's server is not ready after {limit_s} s"))?;
    Ok(Ready { pki, url, client })
}

/// A node that was down stays down, because that may be the incident.
async fn ready_nodes(client: &Client) -> Result<Vec<Value>> {
    let list = client.get("/api/v1/nodes").await?;
    let nodes = items(&list["items"]).iter().filter(|node| {
        let mut conditions = items(&node["status"]["conditions"]).iter();
        conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
    });
    Ok(nodes.cloned().collect())
}

fn log_to_file(directory: &Directory) -> Result<()> {
    let path = directory.root().join(LOG_FILE);
    let file: File = fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open(&path)
        .with_context(|| format!("failed to open {}", path.display()))?;
    LogArgs::default().start_with(BoxMakeWriter::new(Arc::new(file)));
    Ok(())
}
