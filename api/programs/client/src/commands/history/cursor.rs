//! The position of `history --follow`, which `--cursor-file` keeps between runs.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use protocol::Revision;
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
    /// None in a file that was written without the cluster's id.
    cluster: Option<uuid::Uuid>,
}

impl<'a> Cursor<'a> {
    pub async fn open(file: Option<&'a Path>, search: &Search<'_>) -> Result<Self> {
        let mut fresh = Self {
            file,
            position: Position::default(),
        };
        let Some(path) = file else { return Ok(fresh) };
        let newest: Revision = search
            .client
            .read("/reckon/v1/revision?cluster=true")
            .await?;
        fresh.position.cluster = newest.id;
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
        ensure!(
            position
                .cluster
                .zip(newest.id)
                .is_none_or(|(known, id)| known == id),
            "{} is the cursor of another cluster, or of this one before a recovery; delete it, and start with --since",
            path.display()
        );
        ensure!(
            next <= newest.revision + 1,
            "{} is at revision {next}, and the cluster only at {}; delete it, and start with --since",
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
