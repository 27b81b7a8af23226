//! The network daemon's own process.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use agent_dns::{Retirement, Server};
use agent_network::cluster::Cluster;
use agent_network::policy::Guard;
use tokio::io::BufReader;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::{Connection, Greeting, Reply, Request, Settings, Update, directory};
use crate::{data_lock, unix_grpc};

const DNS_PORT: u16 = 53;
/// How often a daemon without an agent checks whether its data directory was given up.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// For forwarded queries to end.
const RETIREMENT: Duration = Duration::from_secs(10);

struct Daemon {
    settings: Settings,
    cluster: watch::Sender<Option<Cluster>>,
    dns: Option<Dns>,
    guard: Option<Guard>,
}

struct Dns {
    address: IpAddr,
    retirement: Retirement,
    _task: AbortOnDropHandle<()>,
}

/// Runs until an agent ends it, or gives up the data directory. `settings` is the argument that the agent has started it with.
pub async fn run(settings: String) -> io::Result<()> {
    let mut daemon = Daemon {
        settings: serde_json::from_str(&settings)?,
        cluster: watch::Sender::default(),
        dns: None,
        guard: None,
    };
    let data_dir = daemon.settings.data_dir.clone();
    let socket = directory(&data_dir).join(format!("{}.sock", std::process::id()));
    let listener = unix_grpc::bind(&socket)?;
    // Once it retires, its socket stays open so that a removal can end it sooner.
    let mut ends_at = None;
    while ends_at.is_none_or(|at| tokio::time::Instant::now() < at) {
        if data_lock::is_abandoned(&data_dir) {
            break;
        }

        let mut retires = false;
        match timeout(CHECK_INTERVAL, listener.accept()).await {
            Ok(Ok((stream, _))) => {
                let greeting = Greeting {
                    settings: if ends_at.is_none() {
                        settings.clone()
                    } else {
                        String::new()
                    },
                    dns: daemon.dns.as_ref().map(|it| it.address),
                };
                match daemon
                    .serve(Connection(BufReader::new(stream)), greeting)
                    .await
                {
                    Ok(Request::Exit) => break,
                    last => retires = last.is_ok(),
                }
            }
            Ok(Err(_)) => sleep(CHECK_INTERVAL).await,
            Err(_) => {}
        }
        if retires && daemon.dns.is_none() {
            break;
        }
        if retires && ends_at.is_none() {
            tracing::info!("handing DNS over, and exiting");
            daemon.set_guard(false).await;
            daemon.dns.iter().for_each(|dns| dns.retirement.begin());
            ends_at = Some(tokio::time::Instant::now() + RETIREMENT);
        }
    }
    daemon.set_guard(false).await;
    // The directory may be gone.
    let _ = std::fs::remove_file(socket);
    Ok(())
}

impl Daemon {
    /// Returns the request that ends the daemon. An error only ends the connection.
    async fn serve(&mut self, mut agent: Connection, greeting: Greeting) -> io::Result<Request> {
        agent.send(&greeting).await?;
        let mut cluster = Cluster::default();
        loop {
            let mut update = match agent.receive().await? {
                Request::Update(update) => update,
                last => {
                    let _ = agent.send(&Reply::None).await;
                    return Ok(last);
                }
            };
            if let Some(delta) = update.services.take() {
                cluster.apply(delta);
                self.cluster.send_replace(Some(cluster.clone()));
            }
            if let Some(is_wanted) = update.guards_policies {
                self.set_guard(is_wanted).await;
            }
            let reply: Reply = self.listen(&update).await.err().map(|it| it.to_string());
            agent.send(&reply).await?;
        }
    }

    async fn set_guard(&mut self, is_wanted: bool) {
        match self.guard.take() {
            Some(guard) if !is_wanted => guard.release().await,
            None if is_wanted => self.guard = Some(Guard::hold(&self.settings.bridge).await),
            unchanged => self.guard = unchanged,
        }
    }

    async fn listen(&mut self, update: &Update) -> io::Result<()> {
        self.dns.take_if(|dns| Some(dns.address) != update.dns);
        let Some(address) = update.dns.filter(|_| self.dns.is_none()) else {
            return Ok(());
        };
        let port = SocketAddr::new(address, DNS_PORT);
        let config = self.settings.dns.clone();
        let server = if update.predecessor == update.dns {
            Server::take_over(port, config).await?
        } else {
            Server::bind(port, config).await?
        };
        let retirement = server.retirement();
        let task = tokio::spawn(tasks::endless(
            "cluster-dns",
            server.run(self.cluster.subscribe()),
        ));
        self.dns = Some(Dns {
            address,
            retirement,
            _task: AbortOnDropHandle::new(task),
        });
        Ok(())
    }
}
