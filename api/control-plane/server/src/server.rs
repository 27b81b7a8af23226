//! One server as a process: its parts started in order, one HTTPS port for API, agents, peers and the plain log, and a clean stop.

mod error;
mod parts;

pub use error::RunError;
pub use parts::Parts;

use crate::controller_loop::DeathRecorder;
use crate::credentials::Credentials;
use crate::listener::{self, Drain, Limits, Services};
use crate::log::Log;
use crate::virtual_ip::Holder;
use crate::webhook_client::HttpsWebhookClient;
use crate::{Config, aggregation};
use futures::future::{BoxFuture, OptionFuture};
use nodes::Kubelets;
use raft_grpc::TonicNetwork;
use raft_storage::FileDirectory;
use replica::Replica;
use seams::{Seams, SystemClock, SystemEntropy, ThreadRuntime};
use security::revocation::{self};
use security::signer::Signers;
use security::tls::{self, FrontProxyCa};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::timeout;

/// The stack of a thread that serves requests. Parsers recurse up to their depth limits, and an overflow aborts the process.
pub const STACK_BYTES: usize = 8 << 20;
/// How often the log tells of a certificate that ends soon.
const CERTIFICATE_WARNING_EVERY: Duration = Duration::from_hours(24);
/// How long a stop waits for leadership to move and the fold to be flushed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
/// For tests: how often agents report their usage and autoscalers read it.
const USAGE_PERIOD_VARIABLE: &str = "RECKON_METRICS_PERIOD_MS";

/// Runs until `stop` resolves, then drains its clients, hands over leadership and flushes.
pub async fn run(config: Config, stop: impl Future<Output = ()> + Send) -> Result<(), RunError> {
    let socket = listener::bind(config.listen).map_err(|error| RunError::Listen {
        listen: config.listen,
        error,
    })?;
    run_on(socket, Limits::of_process, config, stop).await
}

/// `limits` is called once the data directory is open, which raises the limit of open files.
pub async fn run_on(
    socket: TcpListener,
    limits: impl FnOnce() -> Limits + Send + 'static,
    config: Config,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), RunError> {
    serve_boxed(socket, Box::new(limits), config, Box::pin(stop)).await
}

/// Neither generic nor `async`, so that the server is compiled in this package and not in its caller's.
fn serve_boxed(
    socket: TcpListener,
    limits: Box<dyn FnOnce() -> Limits + Send>,
    config: Config,
    stop: BoxFuture<'_, ()>,
) -> BoxFuture<'_, Result<(), RunError>> {
    Box::pin(serve(socket, limits, config, stop))
}

async fn serve(
    socket: TcpListener,
    limits: Box<dyn FnOnce() -> Limits + Send>,
    config: Config,
    stop: BoxFuture<'_, ()>,
) -> Result<(), RunError> {
    outbound::proxy::set_cluster_ranges(&[&config.service_cidr, &config.cluster_cidr]);
    let identity = tls::Identity::read(&config.identity_files())?;
    let admission = security::admission_config::Settings::read(&config.security)
        .map_err(RunError::Configuration)?;
    let holder = OptionFuture::from(config.virtual_ip.as_ref().map(Holder::open)).await;
    let holder = holder.transpose().map_err(RunError::Configuration)?;
    let mut background = Vec::new();
    let front_proxy = config.security.authentication.front_proxy.as_ref();
    let front_proxy =
        front_proxy.map(|proxy| FrontProxyCa::start(&proxy.ca, &identity.ca_pem, &mut background));
    let front_proxy = front_proxy.transpose().map_err(RunError::Configuration)?;
    let named = config
        .mirror
        .as_ref()
        .map_or(&[][..], |it| it.named_certificates());
    let named =
        tls::NamedCertificates::start(named, &mut background).map_err(RunError::Configuration)?;
    let make_acceptor = move |identity: &tls::Identity| {
        identity
            .acceptor(front_proxy.as_ref())
            .map(|it| named.add_to(it))
    };
    let (acceptor, current_acceptor) = watch::channel(make_acceptor(&identity)?);
    let directory = Arc::new(FileDirectory::open(&config.data_dir)?);
    let network = Arc::new(TonicNetwork::new(identity.peer_tls()));
    let seams = Seams {
        directory,
        network: network.clone(),
        clock: Arc::new(SystemClock),
        runtime: Arc::new(ThreadRuntime),
        entropy: Arc::new(SystemEntropy),
    };
    let sign_in = security::sign_in::SignIn::start(&config.security, &mut background)
        .map_err(|error| RunError::Configuration(error.to_string()))?;
    let launched = eventstore::Time::from_ms(seams.clock.wall_ms() as i64);
    let deaths = DeathRecorder::open(&config.data_dir);
    let parts = Parts::start(&config, seams, identity.ca_text(), deaths, None)
        .await
        .map_err(|error| {
            let damaged = error.is_corrupt();
            error.with_advice(&config.name, damaged)
        })?;
    connect_outbound(&config, &parts, admission, &mut background)?;
    let credentials = Credentials {
        config: config.clone(),
        replica: parts.replica.clone(),
        network: network.clone(),
        trust: parts.trust.clone(),
        connections: parts.connections.clone(),
        acceptor,
        make_acceptor: Box::new(make_acceptor),
    };
    let signers = Signers {
        api: parts.api.clone(),
        trust: parts.trust.clone(),
        connections: parts.connections.clone(),
        duration_s: config.security.signing.duration_s,
        has_load_balancer: config.load_balancer,
    };
    let removed = revocation::removed::run(parts.replica.clone(), parts.connections.clone());
    background.extend([
        credentials.start(identity),
        tasks::spawn("majority", replica::majority::run(parts.replica.clone())),
        tasks::spawn("removed-member-revocation", removed),
        tasks::spawn(
            "certificate-expiry",
            warn_of_certificate_expiry(parts.replica.clone()),
        ),
    ]);
    if config.mirror.is_none() {
        background.push(signers.spawn());
        let endpoints = crate::api_endpoints::ApiEndpoints::new(parts.api.registry(), &config);
        apiserver::control_loop::spawn(&parts.replica, endpoints);
    }
    let audit = &config.security.audit;
    let access_history = apiserver::access_log::Writer::start(
        parts.api.registry().access_log(),
        &parts.replica,
        &config.data_dir,
        apiserver::access_log::Settings {
            is_off: audit.no_access_history,
            keeps_arguments: audit.exec_arguments,
            launched,
        },
    );
    let (peers, drain) = (network.service(), Drain::default());
    let services = Services {
        replica: parts.replica.clone(),
        api: parts.api.clone(),
        console: config.security.console.clone(),
        sign_in,
        hub: parts.hub.clone(),
        log: Log::new(parts.replica.clone()),
        peers,
        drain: drain.clone(),
        connections: parts.connections.clone(),
    };
    tracing::info!(name = config.name, listen = %config.listen, "serving");
    let accepting = tokio::spawn(tasks::endless(
        "listener",
        listener::accept(socket, current_acceptor, services, limits()),
    ));
    background.push(
        tokio::spawn(tasks::finite(
            "readiness",
            crate::readiness::notify(parts.api.clone()),
        ))
        .abort_handle(),
    );
    background.extend(crate::readiness::start_watchdog(&parts.api));
    let holding = holder.map(|holder| holder.start(parts.replica.clone(), drain.clone(), &config));
    let result = tokio::select! {
        () = stop => {
            drain.run().await;
            access_history.stop().await;
            Ok(())
        }
        fault = parts.replica.failed() => {
            let damaged = parts.replica.damage_warning().is_some();
            let removed = parts.replica.node().status().removed;
            let error = if removed { RunError::Removed(fault) } else { RunError::Fault(fault) };
            Err(error.with_advice(&config.name, damaged))
        }
        Ok(Err(why)) = parts.admission => Err(RunError::Fault(why)),
        result = parts.leading => Err(RunError::Fault(format!("the controller loop exited: {result:?}"))),
    };
    shut_down(&config, &parts.replica, &parts.archiving, holding).await;
    accepting.abort();
    background.iter().for_each(AbortHandle::abort);
    result
}

/// Sets up the calls to webhooks, aggregated APIs and nodes.
fn connect_outbound(
    config: &Config,
    parts: &Parts,
    admission: security::admission_config::Settings,
    background: &mut Vec<AbortHandle>,
) -> Result<(), RunError> {
    if let Ok(period) = std::env::var(USAGE_PERIOD_VARIABLE) {
        match period.parse() {
            Ok(ms) => parts.hub.set_usage_period(ms),
            Err(error) => tracing::warn!(%error, "ignoring {USAGE_PERIOD_VARIABLE}"),
        }
    }
    let webhooks = HttpsWebhookClient::new(
        parts.replica.clone(),
        Arc::new(parts.hub.clone()),
        admission,
    );
    parts.api.registry().set_webhook_client(Arc::new(webhooks));
    let nodes = Arc::new(parts.hub.clone());
    aggregation::start(config, &parts.api, nodes, background).map_err(RunError::Configuration)?;
    let kubelets = Kubelets::new(
        parts.api.registry().clone(),
        config.kubelet_files(),
        parts.connections.clone(),
    );
    parts
        .hub
        .set_kubelets(kubelets.map_err(RunError::Configuration)?);
    parts
        .hub
        .review_access_with(&parts.api, parts.connections.clone());
    Ok(())
}

async fn shut_down(
    config: &Config,
    replica: &Replica,
    archiving: &archive::SharedStatus,
    holding: Option<crate::virtual_ip::Running>,
) {
    match timeout(STOP_TIMEOUT, replica.stop()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => {
            tracing::warn!(%error, "failed to shut down cleanly; the next start replays the log")
        }
        Err(_) => tracing::warn!("timed out shutting down; the next start replays the log"),
    }
    if let Some(holding) = holding {
        holding.stop().await;
    }
    if config.archive.is_some()
        && !matches!(
            timeout(
                RELEASE_TIMEOUT,
                archive::archiver::owner::release(replica, archiving)
            )
            .await,
            Ok(Ok(()))
        )
    {
        tracing::warn!(
            "failed to release the archive; the next start waits for its ownership to expire"
        );
    }
}

/// `reckon status` says it as well, but not everybody asks.
async fn warn_of_certificate_expiry(replica: Replica) {
    loop {
        if let Some(warning) = replica.certificate_warning() {
            tracing::warn!("{warning}");
        }
        tokio::time::sleep(CERTIFICATE_WARNING_EVERY).await;
    }
}
