//! The agent's side of the network daemon: starts or adopts it, keeps it current, replaces it without a gap, and ends it.

use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_dns::ServerConfig;
use agent_network::cluster::Cluster;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use procfs::process::Process;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{Connection, Greeting, Reply, Request, Settings, Update, directory};
use crate::network::NodeNetwork;
use crate::{detached, unix_grpc};

/// A daemon that is silent for this long is killed.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
/// An update is also sent this often, which finds a daemon that hangs and retries a port that was in use.
const UPDATE_INTERVAL: Duration = Duration::from_secs(5);
const RESTART_DELAY: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const LOG: &str = "daemon.log";

struct Link {
    connection: Connection,
    /// 0 if it is in another PID namespace.
    pid: i32,
    greeting: Greeting,
}

async fn answer<T>(pid: i32, exchange: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let outcome = timeout(ANSWER_TIMEOUT, exchange).await;
    if outcome.is_err() && pid > 0 {
        kill(Pid::from_raw(pid), Signal::SIGKILL)?;
    }
    outcome?
}

impl Link {
    async fn connect(socket: &Path) -> io::Result<Self> {
        let stream = unix_grpc::connect(socket).await?;
        let pid = stream.peer_cred()?.pid().unwrap_or_default();
        let mut connection = Connection(BufReader::new(stream));
        let greeting = answer(pid, connection.receive()).await?;
        Ok(Self {
            connection,
            pid,
            greeting,
        })
    }

    /// There are several during a replacement. Deletes the sockets of those that have died.
    async fn all(data_dir: &Path) -> Vec<Self> {
        let mut links = Vec::new();
        let entries = std::fs::read_dir(directory(data_dir))
            .into_iter()
            .flatten()
            .flatten();
        for path in Vec::from_iter(entries.map(|entry| entry.path())) {
            if path.extension().is_some_and(|it| it == "sock") {
                match Self::connect(&path).await {
                    Ok(link) => links.push(link),
                    Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                        drop(std::fs::remove_file(path))
                    }
                    Err(error) => tracing::warn!(%error, "failed to reach a network daemon"),
                }
            }
        }
        links
    }

    async fn start(data_dir: &Path, arguments: &[String], settings: &str) -> io::Result<Self> {
        let directory = directory(data_dir);
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&directory)?;
        let log = directory.join(LOG);
        let mut command = detached::command("network-daemon", &log)?;
        let mut child = command
            .arg(program())
            .args(arguments)
            .arg(settings)
            .spawn()?;
        let socket = directory.join(format!("{}.sock", child.id()));
        let waiter = std::thread::spawn(move || child.wait());
        while !waiter.is_finished() {
            if let Ok(link) = Self::connect(&socket).await {
                return Ok(link);
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(io::Error::other(format!(
            "it has exited; see {} and 'journalctl -t reckon-network-daemon'",
            log.display()
        )))
    }

    async fn call(&mut self, request: Request) -> io::Result<Reply> {
        let exchange = async {
            self.connection.send(&request).await?;
            self.connection.receive().await
        };
        answer(self.pid, exchange).await
    }
}

/// The agent's own program, also after a package has replaced its file.
fn program() -> PathBuf {
    let path = std::env::current_exe().ok().filter(|path| path.exists());
    path.unwrap_or_else(|| format!("/proc/{}/exe", std::process::id()).into())
}

impl NodeNetwork {
    /// Returns only if the agent has no daemon.
    pub(in crate::network) async fn keep_daemon(&self) {
        let Some(arguments) = &self.config.daemon_arguments else {
            return;
        };
        // Until then the address is unknown, and a daemon that runs must keep its own.
        let mut attachment = self.attachment.subscribe();
        let _ = attachment.wait_for(|it| it.dns_address().is_some()).await;
        loop {
            if let Err(error) = self.run_daemon(arguments).await {
                tracing::warn!(%error, "failed to keep the network daemon running; starting it again");
            }
            sleep(RESTART_DELAY).await;
        }
    }

    async fn run_daemon(&self, arguments: &[String]) -> io::Result<()> {
        let settings = serde_json::to_string(&self.daemon_settings(arguments)?)?;
        let mut others = Link::all(&self.data_dir).await;
        let mut cluster = self.cluster.subscribe();
        let mut link = match others
            .iter()
            .position(|it| it.greeting.settings == settings)
        {
            Some(index) => others.remove(index),
            None => Link::start(&self.data_dir, arguments, &settings).await?,
        };
        let mut dns = self.dns.subscribe();
        let unguarded = watch::Sender::new(Some(false));
        let mut guards = self
            .policies
            .as_ref()
            .map_or_else(|| unguarded.subscribe(), |it| it.needs_guard());
        others.retain(|it| !it.greeting.settings.is_empty());
        if !others.is_empty() {
            // They have records and a guard, and serve until the new one can.
            let _ = cluster.wait_for(Option::is_some).await;
            let _ = timeout(UPDATE_INTERVAL, guards.wait_for(Option::is_some)).await;
        }
        let mut sent = Cluster::default();
        let mut logged = None;
        loop {
            let newest = cluster.borrow_and_update().clone();
            let address: Option<IpAddr> = *dns.borrow_and_update();
            let update = Update {
                services: newest.as_ref().map(|it| it.delta_since(&sent)),
                dns: address,
                predecessor: address.filter(|_| others.iter().any(|it| it.greeting.dns == address)),
                guards_policies: *guards.borrow_and_update(),
            };
            sent = newest.unwrap_or_default();
            let problem = link.call(Request::Update(update)).await?;
            if let Some(error) = problem.as_ref().filter(|_| problem != logged) {
                tracing::error!(
                    error,
                    "failed to start the cluster DNS server; bind the host's own DNS server to specific addresses, or use --cluster-dns"
                );
            }
            logged = problem;
            for mut other in others.drain(..) {
                other.call(Request::Retire).await?;
            }
            detached::rotate_log(&directory(&self.data_dir).join(LOG));
            tokio::select! {
                _ = cluster.changed() => {}
                _ = dns.changed() => {}
                _ = guards.changed() => {}
                // It has died, so the next call fails.
                _ = link.connection.0.fill_buf() => {}
                () = sleep(UPDATE_INTERVAL) => {}
            }
        }
    }

    fn daemon_settings(&self, arguments: &[String]) -> io::Result<Settings> {
        let config = &self.config;
        Ok(Settings {
            data_dir: self.data_dir.clone(),
            program: format!(
                "{} {arguments:?}",
                detached::stamp(Path::new("/proc/self/exe"))
            ),
            dns: ServerConfig {
                domain: config.cluster_domain.clone(),
                resolv_conf: config
                    .resolv_conf
                    .as_ref()
                    .map(std::path::absolute)
                    .transpose()?,
                stub_domains: config.stub_domains.clone(),
                cache_s: config.dns_cache_s,
            },
            bridge: self.names.bridge(),
        })
    }

    /// Returns once no daemon is left.
    pub(in crate::network) async fn stop_daemon(&self) {
        for mut link in Link::all(&self.data_dir).await {
            let process = Process::new(link.pid);
            let stopped = async {
                link.connection.send(&Request::Exit).await?;
                while process.as_ref().is_ok_and(Process::is_alive) {
                    sleep(POLL_INTERVAL).await;
                }
                Ok(())
            };
            if let Err(error) = answer(link.pid, stopped).await {
                tracing::warn!(%error, "failed to stop the network daemon");
            }
        }
    }
}
