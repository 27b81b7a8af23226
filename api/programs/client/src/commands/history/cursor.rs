//! The position of `history --follow`, which `--cursor-file` keeps between runs.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use protocol::ChangePage;
use serde::{Deserialize, Serialize};

use crate::commands::search::Search;

pub struct Cursor<'a> {
    file: Option<&'a Path>,
    position: Position,
}

#[derive(Default, Serialize, Deserialize)]
struct Position {
    /// The continue token.
    next: String,
}

impl<'a> Cursor<'a> {
    pub async fn open(file: Option<&'a Path>, search: &Search<'_>) -> Result<Self> {
        let fresh = Self {
            file,
            position: Position::default(),
        };
        let Some(path) = file else { return Ok(fresh) };
        let failed = || format!("failed to read the cursor file {}", path.display());
        let position: Position = match std::fs::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(fresh),
            read => serde_json::from_slice(&read.with_context(failed)?).with_context(failed)?,
        };
        let next: u64 = position
            .next
            .split('-')
            .next()
            .unwrap_or_default()
            .parse()
            .with_context(failed)?;
        let newest: ChangePage = search
            .page("newest", 1, Some(&format!("{0}-{0}", i64::MAX)))
            .await?;
        ensure!(
            next <= newest.revision + 1,
            "{} is at revision {next}, and the cluster only at {}; it is another cluster's cursor",
            path.display(),
            newest.revision
        );
        Ok(Self { file, position })
    }

    /// Empty at the first start.
    pub fn token(&self) -> &str {
        &self.position.next
    }

    pub fn advance(&mut self, token: Option<String>) -> Result<()> {
        let Some(next) = token.filter(|it| *it != self.position.next) else {
            return Ok(());
        };
        self.position.next = next;
        let Some(path) = self.file else { return Ok(()) };
        let written = atomic_file::write(
            &std::path::absolute(path)?,
            &serde_json::to_vec(&self.position)?,
            0o600,
        );
        written.with_context(|| format!("failed to write the cursor file {}", path.display()))
    }
}
