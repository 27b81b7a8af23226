//! A fork's directory: a temporary one, or one that the user names and that is kept once the fork is complete.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use recovery::new_cluster::fork::Forked;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::files;
use client::output::shell_quote;

const RECORD: &str = "fork.json";
pub(super) const LOG_FILE: &str = "fork.log";
const SERVER_DATA: &str = "server";
/// The data includes the source's Secrets.
const MODE: u32 = private_files::PRIVATE;

/// What a later start needs. A new field needs a default.
#[derive(Serialize, Deserialize)]
pub struct Record {
    #[serde(flatten)]
    pub forked: Forked,
    pub port: u16,
}

pub struct Directory {
    root: PathBuf,
    temporary: Option<TempDir>,
    /// The server's data is being written, and is removed unless that succeeds.
    is_incomplete: bool,
}

impl Directory {
    pub fn open(named: Option<&Path>) -> Result<Self> {
        let temporary = named.is_none().then(|| {
            let mut builder = tempfile::Builder::new();
            let builder = builder.prefix("reckon-fork-");
            builder
                .permissions(PermissionsExt::from_mode(MODE))
                .tempdir()
        });
        let temporary = temporary.transpose();
        let temporary =
            temporary.context("failed to create a temporary directory; check $TMPDIR")?;
        if let Some(temporary) = &temporary {
            files::own_directory(temporary.path())?;
        }
        let root = temporary.as_ref().map(TempDir::path).or(named);
        let root = std::path::absolute(root.unwrap_or(Path::new("")))
            .context("failed to resolve the path of the data directory")?;
        Ok(Self {
            root,
            temporary,
            is_incomplete: false,
        })
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    pub fn server_data(&self) -> PathBuf {
        self.root.join(SERVER_DATA)
    }

    /// None: the directory holds no fork.
    pub fn record(&self) -> Result<Option<Record>> {
        let path = self.root.join(RECORD);
        let unreadable = || format!("failed to read {}", path.display());
        match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).with_context(unreadable),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(unreadable),
        }
    }

    /// Refuses a directory with any content, because a CA found there might be the real cluster's.
    pub fn create_server_data(&mut self) -> Result<PathBuf> {
        let shown = self.root.display();
        let mut entries = fs::read_dir(&self.root).into_iter().flatten().flatten();
        if entries.any(|entry| !private_files::is_marker(&entry.path())) {
            bail!("{shown} is not empty and holds no fork; use an empty directory");
        }
        files::named_directory(&self.root, MODE)?;
        files::own_directory(&self.server_data())?;
        self.is_incomplete = true;
        Ok(self.server_data())
    }

    pub fn keep(&mut self, forked: &Forked, port: u16) -> Result<()> {
        // A fork that an earlier release has kept is not marked yet.
        files::own_directory(&self.server_data())?;
        private_files::ignore(&self.root, [RECORD, LOG_FILE]);

        let forked = forked.clone();
        let record = serde_json::to_vec_pretty(&Record { forked, port })?;
        files::replace(&self.root.join(RECORD), &record, 0o644, |_| Ok(()))?;
        self.is_incomplete = false;
        Ok(())
    }

    pub fn farewell(&self) -> String {
        match self.temporary {
            Some(_) => "stopped; the fork's data is removed".to_owned(),
            None => format!(
                "stopped; to continue: reckon fork --data-dir {}",
                shell_quote(&self.root.to_string_lossy())
            ),
        }
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if self.is_incomplete {
            // What is left makes the next attempt refuse the directory, which then names it.
            let _ = fs::remove_dir_all(self.server_data());
        }
    }
}
