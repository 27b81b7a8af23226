//! Device plugins: the resources that they advertise (`plugin`), and the devices that containers hold (`allocate`).
//!
//! Both are kept in a file, so an agent that restarts neither gives a device away twice nor reports its resources as gone.

mod allocate;
mod edits;
mod plugin;
mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde_json::{Value, json};
use tokio::sync::Notify;

use crate::state_file;
pub use allocate::AllocationError;
pub use plugin::listen;
use state::State;

#[derive(Default)]
pub struct Devices {
    file: PathBuf,
    state: Mutex<State>,
    changed: Arc<Notify>,
    /// Held while a pod's devices are chosen, which takes calls to plugins.
    allocating: tokio::sync::Mutex<()>,
    connections: AtomicU64,
}

impl Devices {
    /// `changed` is notified when the node's capacity may have changed.
    pub fn open(state_file: &Path, changed: Arc<Notify>) -> io::Result<Self> {
        let mut state: State = state_file::load(state_file)?;
        state.resources.retain(|_, it| !it.devices.is_empty());
        Ok(Devices {
            file: state_file.to_owned(),
            state: Mutex::new(state),
            changed,
            ..Devices::default()
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// For a change that stands even if it cannot be saved.
    fn save_or_warn(&self, state: &State) {
        if let Err(error) = state_file::save(&self.file, state) {
            tracing::warn!(error, "failed to save the state of the device plugins");
        }
    }

    /// Adds each resource to the `capacity` and `allocatable` of a Node's status.
    pub fn add_to_status(&self, status: &mut Value) {
        let mut state = self.state();
        if state.expire() {
            self.save_or_warn(&state);
        }
        for (name, resource) in &state.resources {
            status["capacity"][name] = json!(resource.devices.len().to_string());
            status["allocatable"][name] = json!(resource.healthy().len().to_string());
        }
    }

    /// Each resource with the ids of its healthy devices.
    pub fn allocatable(&self) -> Vec<(String, Vec<String>)> {
        self.state()
            .resources
            .iter()
            .map(|(name, it)| (name.clone(), Vec::from_iter(it.healthy())))
            .collect()
    }

    /// Each resource with the ids that the container holds.
    pub fn of_container(&self, pod_uid: &str, container: &str) -> Vec<(String, Vec<String>)> {
        let state = self.state();
        let held = state
            .assignments(pod_uid)
            .iter()
            .filter(|it| it.container == container);
        held.map(|it| (it.resource.clone(), it.ids.clone()))
            .collect()
    }

    /// The uids of the pods that hold devices.
    pub fn pods(&self) -> BTreeSet<String> {
        self.state().pods.keys().cloned().collect()
    }

    pub fn release(&self, pod_uid: &str) {
        let mut state = self.state();
        if state.pods.remove(pod_uid).is_some() {
            self.save_or_warn(&state);
        }
    }
}
