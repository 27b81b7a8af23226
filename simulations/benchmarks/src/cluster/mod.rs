//! Starts, measures, stops and kills a local cluster of etcd or Reckon, with one process for each of its three members.

pub mod connection;
mod etcd;
mod reckon;

use crate::pki::Pki;
use crate::usage::{Usage, resident_bytes};
use anyhow::{Context, Result, bail};
use connection::Connection;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;
use std::fmt;
use std::fs::File;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

pub const MEMBERS: usize = 3;
/// The time allowed until every member has accepted a write, including an election and a restart with a long history.
const START_LIMIT: Duration = Duration::from_secs(120);
const STOP_LIMIT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How many lines of a failed member's log are shown.
const TAIL_LINES: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum System {
    Etcd,
    Reckon,
}

impl fmt::Display for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Etcd => "etcd",
            Self::Reckon => "Reckon",
        })
    }
}

/// The binaries under test, and the directory for their data.
#[derive(Clone)]
pub struct Paths {
    pub directory: PathBuf,
    pub etcd: PathBuf,
    pub reckon: PathBuf,
}

impl Paths {
    /// Removes the data of stopped clusters.
    pub fn clear(&self) -> Result<()> {
        for system in [System::Etcd, System::Reckon] {
            let root = self.directory.join(system.to_string());
            if root.exists() {
                std::fs::remove_dir_all(&root)
                    .with_context(|| format!("cannot remove {}", root.display()))?;
            }
        }
        Ok(())
    }
}

/// The members of one system. Their data directories and ports stay the same across restarts.
pub struct Cluster {
    system: System,
    pub pki: Pki,
    members: Vec<Member>,
}

struct Member {
    name: String,
    program: PathBuf,
    arguments: Vec<String>,
    log: PathBuf,
    /// Where clients reach it: `127.0.0.1:port`.
    address: String,
    running: Option<Child>,
}

/// The inputs to a member's command line.
struct MemberConfig {
    name: String,
    directory: PathBuf,
    client: String,
    peer: String,
}

impl Cluster {
    /// Chooses directories and ports and issues certificates, without starting any member.
    pub fn prepare(system: System, paths: &Paths) -> Result<Self> {
        let root = paths.directory.join(system.to_string());
        let configs: Vec<MemberConfig> = (1..=MEMBERS)
            .map(|number| {
                let name = format!("server-{number}");
                let directory = root.join(&name);
                Ok(MemberConfig {
                    name,
                    directory,
                    client: format!("127.0.0.1:{}", free_port()?),
                    peer: format!("127.0.0.1:{}", free_port()?),
                })
            })
            .collect::<Result<_>>()?;
        let names: Vec<String> = configs.iter().map(|config| config.name.clone()).collect();
        let pki = Pki::make(&root.join("pki"), &names)?;
        if matches!(system, System::Reckon) {
            reckon::create_secrets_key(&paths.reckon, &pki)?;
        }
        let members = configs
            .iter()
            .map(|config| Member {
                name: config.name.clone(),
                program: match system {
                    System::Etcd => paths.etcd.clone(),
                    System::Reckon => paths.reckon.clone(),
                },
                arguments: match system {
                    System::Etcd => etcd::arguments(config, &configs, &pki),
                    System::Reckon => reckon::arguments(config, &configs, &pki),
                },
                log: root.join(format!("{}.log", config.name)),
                address: config.client.clone(),
                running: None,
            })
            .collect();
        Ok(Self {
            system,
            pki,
            members,
        })
    }

    pub fn system(&self) -> System {
        self.system
    }

    /// Starts all members, and returns the time until each had accepted a write.
    pub async fn start(&mut self) -> Result<Duration> {
        let started = Instant::now();
        for member in &mut self.members {
            member.start()?;
        }
        for number in 0..self.members.len() {
            self.wait_for_write(number, started + START_LIMIT).await?;
        }
        Ok(started.elapsed())
    }

    async fn wait_for_write(&mut self, number: usize, until: Instant) -> Result<()> {
        loop {
            let written = async {
                let mut connection = self.connect(number).await?;
                connection.put("ready", b"yes".as_slice().into()).await
            };
            let failure = match timeout(Duration::from_secs(5), written).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error)) => error,
                Err(_) => anyhow::anyhow!("no answer within 5 s"),
            };
            let member = &mut self.members[number];
            if let Some(child) = &mut member.running
                && let Some(status) = child.try_wait()?
            {
                bail!(
                    "{} of {} exited ({status}); its log ends with:\n{}",
                    member.name,
                    self.system,
                    tail(&member.log)
                );
            }
            if Instant::now() > until {
                return Err(failure).with_context(|| {
                    format!(
                        "{} of {} accepted no write within {} s; its log ends with:\n{}",
                        member.name,
                        self.system,
                        START_LIMIT.as_secs(),
                        tail(&member.log)
                    )
                });
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Opens a new connection to a member.
    pub async fn connect(&self, number: usize) -> Result<Connection> {
        Connection::open(self.system, &self.members[number].address, &self.pki).await
    }

    /// Opens `count` connections round-robin, rounded up so that every member gets the same number.
    pub async fn connections(&self, count: usize) -> Result<Vec<Connection>> {
        let members = self.members.len();
        let mut connections = Vec::new();
        for number in 0..count.next_multiple_of(members) {
            connections.push(self.connect(number % members).await?);
        }
        Ok(connections)
    }

    /// `127.0.0.1:port` of each member.
    pub fn addresses(&self) -> Vec<String> {
        self.members
            .iter()
            .map(|member| member.address.clone())
            .collect()
    }

    pub fn usage(&self) -> Result<Usage> {
        Usage::of(&self.pids())
    }

    /// The resident memory of each running member, in bytes.
    pub fn resident(&self) -> Result<Vec<u64>> {
        self.pids().into_iter().map(resident_bytes).collect()
    }

    /// The resident memory of one member, in bytes.
    pub fn resident_of(&self, number: usize) -> Result<u64> {
        let running = self.members[number].running.as_ref();
        let pid = running.and_then(Child::id);
        resident_bytes(pid.context("the member is not running")?)
    }

    fn pids(&self) -> Vec<u32> {
        self.members
            .iter()
            .filter_map(|member| member.running.as_ref()?.id())
            .collect()
    }

    /// Stops all members with SIGTERM. Returns their resource usage since they started, including the shutdown.
    pub async fn stop(&mut self) -> Result<Usage> {
        self.terminate(Signal::SIGTERM).await
    }

    pub async fn kill(&mut self) -> Result<()> {
        self.terminate(Signal::SIGKILL).await.map(drop)
    }

    async fn terminate(&mut self, signal: Signal) -> Result<Usage> {
        for member in &self.members {
            member.signal(signal)?;
        }
        let mut used = Usage::default();
        for member in &mut self.members {
            used += member.wait_for_exit().await?;
        }
        Ok(used)
    }

    /// Stops one member with SIGTERM, and waits for it to exit.
    pub async fn stop_one(&mut self, number: usize) -> Result<()> {
        self.members[number].signal(Signal::SIGTERM)?;
        self.members[number].wait_for_exit().await.map(drop)
    }

    pub async fn kill_one(&mut self, number: usize) -> Result<()> {
        self.members[number].signal(Signal::SIGKILL)?;
        self.members[number].wait_for_exit().await.map(drop)
    }

    pub fn start_one(&mut self, number: usize) -> Result<()> {
        self.members[number].start()
    }
}

impl Member {
    fn start(&mut self) -> Result<()> {
        let log = File::options()
            .create(true)
            .append(true)
            .open(&self.log)
            .with_context(|| format!("cannot write {}", self.log.display()))?;
        let child = Command::new(&self.program)
            .args(&self.arguments)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start {}", self.program.display()))?;
        self.running = Some(child);
        Ok(())
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        if let Some(pid) = self.running.as_ref().and_then(Child::id) {
            // The child has not been reaped, so its pid cannot have been reused.
            kill(Pid::from_raw(pid as i32), signal)
                .with_context(|| format!("cannot signal {}", self.name))?;
        }
        Ok(())
    }

    /// Waits up to `STOP_LIMIT` for the process to exit, then kills it. Returns its resource usage, which /proc shows until it is reaped.
    async fn wait_for_exit(&mut self) -> Result<Usage> {
        let Some(mut child) = self.running.take() else {
            return Ok(Usage::default());
        };
        let pid = child.id().context("the process was already reaped")?;
        let until = Instant::now() + STOP_LIMIT;
        while is_running(pid)? && Instant::now() < until {
            sleep(POLL_INTERVAL).await;
        }
        let used = Usage::of(&[pid])?;
        child.kill().await?;
        Ok(used)
    }
}

/// Checks a child process without reaping it.
fn is_running(pid: u32) -> Result<bool> {
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT | WaitPidFlag::WNOHANG;
    let status = waitid(Id::Pid(Pid::from_raw(pid as i32)), flags)?;
    Ok(status == WaitStatus::StillAlive)
}

/// A port that is free now. It is not reserved, so the caller must bind it soon.
fn free_port() -> Result<u16> {
    let listener = TcpListener::bind(("127.0.0.1", 0)).context("no port is free")?;
    Ok(listener.local_addr()?.port())
}

fn tail(log: &Path) -> String {
    let text = std::fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
}
