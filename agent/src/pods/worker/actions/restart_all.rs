//! Keeps the ids of the containers that a restart of all containers has superseded, so that a new agent finishes the restart.

use std::collections::BTreeSet;
use std::fs;

use super::{ActionRunner, Outcome};
use crate::storage::volumes::PodDirs;

/// In the pod's directory, with one id a line.
const FILE: &str = "superseded-containers";

pub fn read_superseded(dirs: &PodDirs) -> BTreeSet<String> {
    let text = fs::read_to_string(dirs.root().join(FILE)).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

impl ActionRunner {
    pub(super) fn supersede(&mut self, ids: Vec<String>) -> Outcome {
        let path = self.dirs.root().join(FILE);
        let text = ids.join("\n");
        if let Err(error) = atomic_file::write(&path, text.as_bytes(), atomic_file::DEFAULT_MODE) {
            tracing::warn!(file = %path.display(), %error, "failed to record a restart of all containers");
        }
        self.memory.superseded = ids.into_iter().collect();
        Outcome::All
    }
}
