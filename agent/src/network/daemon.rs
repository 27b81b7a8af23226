//! The network daemon: the process that serves DNS and holds the guard of the NetworkPolicies, also while no agent runs.
//!
//! An agent feeds it over a Unix socket, with one JSON line for each message. `link` is that side, and `process` the daemon's. The
//! greeting and the two ways to end it are used between releases, and must not change.

pub(super) mod link;
mod process;

use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use agent_dns::ServerConfig;
use agent_network::cluster::ServicesDelta;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use crate::{data_lock, detached};
pub use process::run;

/// What a daemon is started with. One with other settings than its agent's is replaced.
#[derive(Serialize, Deserialize)]
struct Settings {
    data_dir: PathBuf,
    /// Identifies the version of the program's file, and its flags.
    program: String,
    dns: ServerConfig,
    bridge: String,
}

/// The daemon's first line on each connection.
#[derive(Serialize, Deserialize)]
struct Greeting {
    settings: String,
    dns: Option<IpAddr>,
}

/// Each is answered with a [`Reply`] once it is carried out.
#[derive(Serialize, Deserialize)]
enum Request {
    Update(Update),
    /// Answer the queries that have arrived, and exit.
    Retire,
    Exit,
}

#[derive(Serialize, Deserialize)]
struct Update {
    /// Since the previous update of this connection. `None`: the agent has no view yet, so the records stay.
    services: Option<ServicesDelta>,
    dns: Option<IpAddr>,
    /// The address at which the daemon that this one replaces still listens.
    predecessor: Option<IpAddr>,
    /// `None`: the agent does not know yet.
    guards_policies: Option<bool>,
}

/// Why DNS is not served.
type Reply = Option<String>;

fn directory(data_dir: &Path) -> PathBuf {
    data_dir.join("network-daemon")
}

/// The data directories for which a daemon serves this bridge. Its settings are its last argument.
pub(crate) fn data_dirs(bridge: &str) -> impl Iterator<Item = PathBuf> {
    detached::processes()
        .filter(|process| process.uid().is_ok_and(|uid| uid == 0))
        .filter_map(|process| {
            serde_json::from_str::<Settings>(process.cmdline().ok()?.last()?).ok()
        })
        .filter(move |it| it.bridge == bridge && !data_lock::is_abandoned(&it.data_dir))
        .map(|it| it.data_dir)
}

struct Connection(BufReader<UnixStream>);

impl Connection {
    async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        let mut line = serde_json::to_vec(message)?;
        line.push(b'\n');
        self.0.write_all(&line).await
    }

    async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let mut line = Vec::new();
        self.0.read_until(b'\n', &mut line).await?;
        Ok(serde_json::from_slice(&line)?)
    }
}
