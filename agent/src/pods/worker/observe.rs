//! Reads a pod's state from the runtime, adds the termination messages, and drops the files and records of removed containers.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use super::Worker;
use crate::pods::resize::Applied;
use crate::runtime::observed::{Container, Observed, State};
use crate::runtime::{RuntimeError, logs};

/// Only the end of a longer termination message is read.
const MAX_MESSAGE_BYTES: u64 = 4096;

impl Worker {
    pub(super) async fn observe(&mut self) -> Result<(), RuntimeError> {
        let pod = self.desired.pod.clone();
        let mut observed = self.context.runtime.observe(&pod.metadata.uid).await?;
        for container in &mut observed.containers {
            if container.state == State::Exited {
                container.message = self.exit_message(container).await;
            }
        }
        let before = std::mem::replace(&mut self.observed, observed);
        let present = ids(&self.observed);
        if present != ids(&before) {
            self.tell_ignored_stop_signals(&before);
            logs::files::sync(
                &self.context.logs_dir,
                &self.context.kept_logs_dir,
                &pod.metadata,
                &self.observed.containers,
            );
        }
        for removed in &before.containers {
            // A container that was created and never started is created again with the same files.
            if !present.contains(&removed.id) && removed.state == State::Exited {
                let _ = std::fs::remove_file(self.dirs.termination(&removed.name, removed.attempt));
            }
        }
        let memory = &mut self.memory;
        memory.verdicts.retain(|id, _| present.contains(id));
        memory.resize.applied.retain(|id, _| present.contains(id));
        for set in [
            &mut memory.hooked,
            &mut memory.replaced,
            &mut memory.superseded,
        ] {
            set.retain(|id| present.contains(id));
        }
        // Resources are allocated only after an observation, so a new container was created with the present ones.
        for container in &self.observed.containers {
            if let Some(spec) = pod.container(&container.name) {
                let applied = memory.resize.applied.entry(container.id.clone());
                applied.or_insert_with(|| Applied::of(&pod, spec));
            }
        }
        Ok(())
    }

    /// The runtime's message, followed by the container's own. The files are read once.
    async fn exit_message(&self, container: &Container) -> String {
        let mut known = self.observed.containers.iter();
        if let Some(known) = known.find(|one| one.id == container.id && one.state == State::Exited)
        {
            return known.message.clone();
        }
        let pod = &self.desired.pod;
        let file = self.dirs.termination(&container.name, container.attempt);
        let mut own = read_end(&file).unwrap_or_default();
        let spec = pod.container(&container.name);
        let falls_back =
            spec.is_some_and(|spec| spec.termination_message_policy == "FallbackToLogsOnError");
        if own.is_empty() && falls_back && container.exit_code != 0 {
            let meta = &pod.metadata;
            let dir = logs::pod_dir(
                &self.context.logs_dir,
                &meta.namespace,
                &meta.name,
                &meta.uid,
            );
            own = logs::tail(&logs::file(&dir, &container.name, container.attempt)).await;
        }
        if own.is_empty() || container.message.is_empty() {
            format!("{}{own}", container.message)
        } else {
            format!("{}: {own}", container.message)
        }
    }
}

fn ids(observed: &Observed) -> BTreeSet<&String> {
    observed.containers.iter().map(|one| &one.id).collect()
}

fn read_end(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let start = file.metadata()?.len().saturating_sub(MAX_MESSAGE_BYTES);
    file.seek(SeekFrom::Start(start))?;
    let mut bytes = Vec::new();
    file.take(MAX_MESSAGE_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
