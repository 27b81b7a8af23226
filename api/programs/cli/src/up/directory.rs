//! The data directory of `reckon up`: its layout, its ownership, and the lock that allows one `up` at a time.
//!
//!     admin.kubeconfig   for kubectl                     server-1/      a server's Raft log and database
//!     cluster.json       settings that must not change   server-1.log   its output
//!     images/            archives that agents import     server-1.pid   exists while it runs
//!     pki/               certificates and keys           up.lock        locked while `up` runs; holds its PID

use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Read, Seek, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use crate::files;
use crate::owner::Owner;

/// What no private file or subfolder covers, as patterns for git.
const LOOSE_FILES: &str = "cluster.json up.lock server-[0-9]*.log* server-[0-9]*.pid agent-[0-9]*.log* agent-[0-9]*.pid \
    simulated-nodes.log* simulated-nodes.pid";
/// A log that has grown beyond this is put aside when its member starts; one such is kept.
const MAX_LOG_BYTES: u64 = 64 << 20;
/// Lines shown of the log of a member that failed.
const TAIL_LINES: usize = 20;
const TAIL_BYTES: u64 = 16 << 10;

pub struct Directory {
    root: PathBuf,
    owner: Option<Owner>,
    _lock: File,
}

/// The contents of `cluster.json`: the settings that the servers' stored state depends on.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct ClusterLayout {
    /// How many there have been: they are numbered from 1 on.
    pub servers: u32,
    /// Those that were removed from the cluster. Their numbers are not given again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed: Vec<u32>,
    /// With how many the cluster began, where it has grown since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_members: Option<u32>,
    pub api_port: u16,
    /// The host under which the servers know each other.
    pub host: String,
    /// The pod range, where it is not the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_cidr: Option<String>,
    /// The Service range, likewise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_cidr: Option<String>,
}

impl ClusterLayout {
    /// Those that are members.
    pub fn members(&self) -> impl Iterator<Item = u32> {
        (1..=self.servers).filter(|number| !self.removed.contains(number))
    }

    /// With how many the cluster began. The others join it.
    pub fn first_members(&self) -> u32 {
        self.first_members.unwrap_or(self.servers)
    }
}

impl Directory {
    /// Makes it if it is not there. `root` is absolute.
    pub fn open(root: &Path, owner: Option<Owner>) -> Result<Self> {
        let fresh = !root.exists();
        // The agents' directories are in it.
        files::named_directory(root, private_files::TRAVERSABLE)?;
        private_files::ignore(root, LOOSE_FILES.split_whitespace());
        let lock = lock(root)?;
        let directory = Self {
            root: root.to_path_buf(),
            owner,
            _lock: lock,
        };
        if fresh {
            owner.map_or(Ok(()), |owner| owner.chown_recursive(root))?;
        }
        directory.chown(&root.join("up.lock"))?;
        directory.folder("images")?;
        Ok(directory)
    }

    /// Fails when another `up` has it. Makes nothing.
    pub fn check_free(root: &Path) -> Result<()> {
        if root.join("up.lock").exists() {
            lock(root).map(drop)
        } else {
            Ok(())
        }
    }

    pub fn recorded(root: &Path) -> Result<Option<ClusterLayout>> {
        let path = root.join("cluster.json");
        match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes)
                .map(Some)
                .with_context(|| format!("failed to parse {}", path.display())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("failed to read {}", path.display())),
        }
    }

    pub fn record(&self, recorded: &ClusterLayout) -> Result<()> {
        let text = serde_json::to_string_pretty(recorded).context("failed to encode JSON")? + "\n";
        self.write("cluster.json", text.as_bytes(), 0o644)
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    pub fn owner(&self) -> Option<Owner> {
        self.owner
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    /// A folder of it that belongs to the owner, all that is in it included.
    pub fn folder(&self, name: &str) -> Result<PathBuf> {
        let path = self.path(name);
        fs::create_dir_all(&path)
            .with_context(|| format!("failed to create the directory {}", path.display()))?;
        if let Some(owner) = self.owner {
            owner.chown_recursive(&path)?;
        }
        Ok(path)
    }

    pub fn write(&self, name: &str, bytes: &[u8], mode: u32) -> Result<()> {
        files::replace(&self.path(name), bytes, mode, |beside| self.chown(beside))
    }

    pub fn remove(&self, name: &str) {
        // What is gone already is as it should be; what cannot be removed is overwritten by the next start.
        let _ = fs::remove_file(self.path(name));
    }

    /// A member's log, to append to.
    pub fn log(&self, member: &str) -> Result<File> {
        let path = self.path(&format!("{member}.log"));
        if fs::metadata(&path).is_ok_and(|log| log.len() > MAX_LOG_BYTES) {
            let _ = fs::rename(&path, self.path(&format!("{member}.log.1")));
        }
        let file = OpenOptions::new()
            .append(true)
            .create(true)
            .open(&path)
            .with_context(|| format!("failed to write {}", path.display()))?;
        self.chown(&path)?;
        Ok(file)
    }

    /// The last lines of a member's log.
    pub fn log_tail(&self, member: &str) -> String {
        let tail = || -> std::io::Result<String> {
            let mut file = File::open(self.path(&format!("{member}.log")))?;
            let length = file.metadata()?.len();
            file.seek(std::io::SeekFrom::Start(length.saturating_sub(TAIL_BYTES)))?;
            let mut bytes = Vec::new();
            file.read_to_end(&mut bytes)?;
            let text = String::from_utf8_lossy(&bytes).into_owned();
            let lines: Vec<&str> = text.lines().collect();
            Ok(lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n"))
        };
        tail().unwrap_or_default()
    }

    fn chown(&self, path: &Path) -> Result<()> {
        self.owner.map_or(Ok(()), |owner| owner.chown(path))
    }
}

fn lock(root: &Path) -> Result<File> {
    let path = root.join("up.lock");
    let open = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path);
    let mut file = open.with_context(|| {
        format!(
            "cannot use the data directory {}: failed to open {}",
            root.display(),
            path.display()
        )
    })?;
    let mut holder = String::new();
    let _ = file.read_to_string(&mut holder);
    match file.try_lock() {
        Ok(()) => {
            let write = file
                .set_len(0)
                .and_then(|()| file.rewind())
                .and_then(|()| writeln!(file, "{}", std::process::id()));
            write.with_context(|| format!("failed to write {}", path.display()))?;
            Ok(file)
        }
        Err(_) => bail!(
            "the data directory {} is in use by another 'reckon up', process {}: stop it, or use another --data-dir",
            root.display(),
            if holder.trim().is_empty() {
                "unknown"
            } else {
                holder.trim()
            }
        ),
    }
}
