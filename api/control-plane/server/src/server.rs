//! One server as a process: its parts started in order, one HTTPS port for API, agents, peers and the plain log, and a clean stop.

mod error;
mod parts;

pub use error::RunError;
pub use parts::Parts;

use crate::cluster_settings::address::{self, Address, Following};
use crate::cluster_settings::archiving;
use crate::cluster_settings::outbound::Outbound;
use crate::controller_loop::DeathRecorder;
use crate::credentials::Credentials;
use crate::listener::{self, Drain, Limits, Services};
use crate::log::Log;
use crate::webhook_client::HttpsWebhookClient;
use crate::{Config, aggregation};
use futures::future::BoxFuture;
use raft_grpc::TonicNetwork;
use raft_storage::FileDirectory;
use replica::Replica;
use seams::{Seams, SystemClock, SystemEntropy, ThreadRuntime};
use security::revocation::{self};
use security::signer::Signers;
use security::tls;
use settings::table::{ARCHIVE, NO_ACCESS_HISTORY, RECORD_EXEC_ARGUMENTS};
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
    let before_start = config.settings.before_start()?;
    outbound::proxy::set_cluster_ranges(&[
        &before_start.service_cidr(),
        &before_start.cluster_cidr(),
    ]);
    let identity = tls::Identity::read(&config.identity_files())?;
    let checked = address::check_flag(&config, &before_start).await;
    checked.map_err(RunError::Configuration)?;
    let mut background = Vec::new();
    let named = config
        .mirror
        .as_ref()
        .map_or(&[][..], |it| it.named_certificates());
    let named =
        tls::NamedCertificates::start(named, &mut background).map_err(RunError::Configuration)?;
    // Before the data directory is touched.
    identity.acceptor(None)?;
    let directory = Arc::new(FileDirectory::open(&config.data_dir)?);
    let network = Arc::new(TonicNetwork::new(identity.peer_tls()));
    let seams = Seams {
        directory,
        network: network.clone(),
        clock: Arc::new(SystemClock),
        runtime: Arc::new(ThreadRuntime),
        entropy: Arc::new(SystemEntropy),
    };
    let launched = eventstore::Time::from_ms(seams.clock.wall_ms() as i64);
    let deaths = DeathRecorder::open(&config.data_dir);
    let parts = Parts::start(&config, seams, identity.ca_text(), deaths, None)
        .await
        .map_err(|error| {
            let damaged = error.is_corrupt();
            error.with_advice(&config.name, damaged)
        })?;
    connect_outbound(&config, &parts, &mut background)?;
    let frontend = parts.frontend.clone();
    let make_acceptor = move |identity: &tls::Identity| {
        let acceptor = identity.acceptor(frontend.borrow().front_proxy.as_ref());
        acceptor.map(|it| named.add_to(it))
    };
    let (acceptor, current_acceptor) = watch::channel(make_acceptor(&identity)?);
    let credentials = Credentials {
        config: config.clone(),
        replica: parts.replica.clone(),
        network: network.clone(),
        trust: parts.trust.clone(),
        connections: parts.connections.clone(),
        acceptor,
        make_acceptor: Box::new(make_acceptor),
        frontend: parts.frontend.clone(),
    };
    let signers = Signers {
        api: parts.api.clone(),
        trust: parts.trust.clone(),
        connections: parts.connections.clone(),
        settings: parts.in_force.subscribe(),
    };
    let removed = revocation::removed::run(parts.replica.clone(), parts.connections.clone());
    background.extend([
        credentials.start(identity),
        tasks::spawn("removed-member-revocation", removed),
        tasks::spawn(
            "certificate-expiry",
            warn_of_certificate_expiry(parts.replica.clone()),
        ),
    ]);
    if config.mirror.is_none() {
        background.push(signers.spawn());
        let endpoints =
            crate::api_endpoints::ApiEndpoints::new(parts.api.registry(), &config, &parts.in_force);
        apiserver::control_loop::spawn(&parts.replica, endpoints);
    }
    let values = parts.settings();
    let access_history = apiserver::access_log::Writer::start(
        parts.api.registry().access_log(),
        &parts.replica,
        &config.data_dir,
        apiserver::access_log::Settings {
            is_off: values.is_on(&NO_ACCESS_HISTORY),
            keeps_arguments: values.is_on(&RECORD_EXEC_ARGUMENTS),
            launched,
        },
    );
    let (peers, drain) = (network.service(), Drain::default());
    let services = Services {
        replica: parts.replica.clone(),
        api: parts.api.clone(),
        frontend: parts.frontend.clone(),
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
    let address = Address {
        in_force: parts.in_force.clone(),
        replica: parts.replica.clone(),
        config: config.clone(),
        trust: parts.trust.clone(),
        drain: drain.clone(),
    };
    let address = address.start();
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
    shut_down(&parts.replica, address).await;
    if parts.in_force.values().has(&ARCHIVE) {
        archiving::release(&parts.replica, &parts.archiving).await;
    }
    accepting.abort();
    background.iter().for_each(AbortHandle::abort);
    result
}

/// Sets up the calls to webhooks, aggregated APIs and nodes.
fn connect_outbound(
    config: &Config,
    parts: &Parts,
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
        parts.frontend.clone(),
    );
    parts.api.registry().set_webhook_client(Arc::new(webhooks));
    let nodes = Arc::new(parts.hub.clone());
    aggregation::start(
        config,
        parts.in_force.subscribe(),
        &parts.api,
        nodes,
        background,
    )
    .map_err(RunError::Configuration)?;
    let outbound = Outbound {
        in_force: parts.in_force.clone(),
        config: config.clone(),
        hub: parts.hub.clone(),
        connections: parts.connections.clone(),
    };
    background.push(outbound.start().map_err(RunError::Configuration)?);
    parts
        .hub
        .review_access_with(&parts.api, parts.connections.clone());
    Ok(())
}

async fn shut_down(replica: &Replica, address: Following) {
    match timeout(STOP_TIMEOUT, replica.stop()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => {
            tracing::warn!(%error, "failed to shut down cleanly; the next start replays the log")
        }
        Err(_) => tracing::warn!("timed out shutting down; the next start replays the log"),
    }
    address.stop().await;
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
