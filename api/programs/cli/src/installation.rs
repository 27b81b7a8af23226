//! The server and the agent of this machine: their configuration files, their data directories, and the processes that use those.

use std::fmt;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use procfs::process::{FDTarget, all_processes};

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Role {
    Server,
    Agent,
}

impl Role {
    pub const ALL: [Self; 2] = [Self::Server, Self::Agent];

    pub fn unit(self) -> String {
        format!("reckon-{self}.service")
    }

    /// Any of these files shows that a directory is this role's data directory.
    pub fn markers(self) -> [&'static str; 2] {
        match self {
            Self::Server => ["pki/server.json", "node"],
            Self::Agent => ["pki/agent.json", "agent.lock"],
        }
    }

    /// The file that the role's process keeps open while it runs.
    fn lock_file(self) -> &'static str {
        match self {
            Self::Server => "lock",
            Self::Agent => "agent.lock",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Server => "server",
            Self::Agent => "agent",
        })
    }
}

/// The flags that locate the installation.
#[derive(clap::Args)]
#[group(skip)]
pub struct Installation {
    /// The server's data directory [default: data-dir in /etc/reckon/server.toml, or /var/lib/reckon]
    #[arg(long, value_name = "DIR")]
    server_data_dir: Option<PathBuf>,
    /// The agent's data directory [default: data-dir in /etc/reckon/agent.toml, or /var/lib/reckon-agent]
    #[arg(long, value_name = "DIR")]
    agent_data_dir: Option<PathBuf>,
    /// For tests: the directory that stands for /, as $DESTDIR does for the tarball's install script
    #[arg(long, value_name = "DIR", default_value = "/", hide = true)]
    root: PathBuf,
}

impl Installation {
    /// An absolute path of the machine, below `--root`.
    pub fn path(&self, path: impl AsRef<Path>) -> PathBuf {
        let path = path.as_ref();
        self.root.join(path.trim_prefix("/"))
    }

    /// The test that `sd_booted(3)` makes.
    pub fn has_systemd(&self) -> bool {
        self.path("/run/systemd/system").is_dir()
    }

    pub fn config_file(&self, role: Role) -> PathBuf {
        self.path(format!("/etc/reckon/{role}.toml"))
    }

    /// Whether a flag names the role's data directory.
    pub fn names_data_dir(&self, role: Role) -> bool {
        match role {
            Role::Server => self.server_data_dir.is_some(),
            Role::Agent => self.agent_data_dir.is_some(),
        }
    }

    /// Fails if the configuration file is unreadable or invalid, or the data directory is inaccessible.
    pub fn part(&self, role: Role) -> Result<Part> {
        let file = self.config_file(role);
        let failed = || format!("failed to read {}", file.display());
        let config = match fs::read_to_string(&file) {
            Ok(text) => parse(&text).with_context(failed)?,
            Err(error) if error.kind() == ErrorKind::NotFound => toml::Table::new(),
            Err(error) => return Err(error).with_context(failed),
        };
        let (given, default) = match role {
            Role::Server => (&self.server_data_dir, client::connection::DATA_DIR),
            Role::Agent => (&self.agent_data_dir, "/var/lib/reckon-agent"),
        };
        let configured = config.get("data-dir").and_then(toml::Value::as_str);
        let data_dir = given.clone();
        let data_dir = data_dir.unwrap_or_else(|| self.path(configured.unwrap_or(default)));
        let mut is_installed = false;
        for marker in role.markers() {
            match fs::metadata(data_dir.join(marker)) {
                Ok(found) => is_installed |= found.is_file(),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => {
                    let shown = data_dir.display();
                    return Err(error).with_context(|| format!("failed to read {shown}"));
                }
            }
        }
        Ok(Part {
            role,
            data_dir,
            is_installed,
            config,
        })
    }
}

/// Unlike the parser's own error, this one does not quote the line, which may hold a token.
pub fn parse(text: &str) -> Result<toml::Table> {
    text.parse().map_err(|error: toml::de::Error| {
        let before = text.bytes().take(error.span().map_or(0, |span| span.start));
        let line = before.filter(|byte| *byte == b'\n').count() + 1;
        anyhow!("line {line}: {}", error.message())
    })
}

/// A server or an agent, as it is or would be on this machine.
pub struct Part {
    pub role: Role,
    pub data_dir: PathBuf,
    /// Whether it has ever started with that directory.
    pub is_installed: bool,
    pub config: toml::Table,
}

impl Part {
    /// The values of a flag in the configuration file.
    pub fn settings(&self, key: &str) -> Vec<String> {
        let text = |value: &toml::Value| value.as_str().map_or(value.to_string(), str::to_owned);
        match self.config.get(key) {
            Some(toml::Value::Array(values)) => values.iter().map(text).collect(),
            value => Vec::from_iter(value.map(text)),
        }
    }

    pub fn setting(&self, key: &str) -> Option<String> {
        self.settings(key).pop()
    }

    /// The running server or agent.
    pub fn process(&self) -> Option<String> {
        let lock = self.data_dir.canonicalize().ok()?;
        let lock = lock.join(self.role.lock_file());
        process_with_open(|file| file == lock)
    }
}

/// `nginx (process 812)`: a process that has a matching file open. Only root sees those of other users.
pub fn process_with_open(matches: impl Fn(&Path) -> bool) -> Option<String> {
    process_with(|target| matches!(target, FDTarget::Path(file) if matches(file)))
}

/// The same for any kind of file descriptor.
pub fn process_with(matches: impl Fn(&FDTarget) -> bool) -> Option<String> {
    all_processes().ok()?.flatten().find_map(|process| {
        process
            .fd()
            .ok()?
            .flatten()
            .find(|it| matches(&it.target))?;
        Some(format!(
            "{} (process {})",
            process.stat().ok()?.comm,
            process.pid
        ))
    })
}
