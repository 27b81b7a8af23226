//! What a server knows of the settings: its own, the stored ones, and the other members'.

use super::report::{Machine, Report};
use crate::config::SettingsSource;
use settings::{Section, Settings, Stored};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// Cheap to clone. It holds no other part of the server, so any part may hold it.
#[derive(Clone)]
pub(crate) struct InForce(pub(super) Arc<Inner>);

pub(super) struct Inner {
    pub server: String,
    pub source: SettingsSource,
    pub values: watch::Sender<Arc<Settings>>,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    /// The values of its flags.
    pub given: Settings,
    pub stored: Option<Stored>,
    /// What would be in force after a restart.
    pub wanted: Settings,
    /// Why sections are not in force.
    pub faults: BTreeMap<Section, String>,
    /// None without sockets, as in the simulation.
    pub machine: Option<Machine>,
    /// With this server, if it is one.
    pub voters: BTreeSet<String>,
    /// Of the other members that answered when they were last asked.
    pub reports: BTreeMap<String, Report>,
}

impl Inner {
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn report(&self) -> Report {
        let state = self.state();
        Report {
            server: self.server.clone(),
            given: state.given.clone(),
            wanted: state.wanted.clone(),
            is_refusing: state.faults.keys().any(|it| it.guards_requests()),
            has_address_fault: state.faults.contains_key(&Section::Address),
            machine: state.machine.clone(),
        }
    }
}

impl InForce {
    pub(super) fn new(server: &str, source: SettingsSource) -> Self {
        Self(Arc::new(Inner {
            server: server.to_owned(),
            source,
            values: watch::Sender::default(),
            state: Mutex::default(),
        }))
    }

    /// A setting that needs a restart keeps the value of the start.
    pub fn values(&self) -> Arc<Settings> {
        self.0.values.borrow().clone()
    }

    pub fn subscribe(&self) -> watch::Receiver<Arc<Settings>> {
        self.0.values.subscribe()
    }

    /// Waits until `part` of the values differs from that of `known`, and returns them.
    pub async fn changed<T: PartialEq>(
        &self,
        known: &Settings,
        part: impl Fn(&Settings) -> T,
    ) -> Arc<Settings> {
        let (mut values, known) = (self.subscribe(), part(known));
        let changed = values.wait_for(|it| part(it) != known).await;
        changed.expect("self holds the sender").clone()
    }

    /// None until the leader has created the object, and always in a fork and a mirror.
    pub fn stored(&self) -> Option<Stored> {
        self.0.state().stored.clone()
    }

    /// Whether an error in this section is due to flags alone, so that the start may fail. A stored setting never keeps a server down.
    pub fn has_only_flags(&self, section: Section) -> bool {
        let state = self.0.state();
        let mut wanted = state.wanted.iter();
        !wanted.any(|(it, _)| it.section == section && !state.given.has(it))
    }

    /// The flags that a joining server needs to behave like this one. Once the object exists, it inherits the cluster's.
    pub fn join_flags(&self) -> Vec<String> {
        let stored = self.stored();
        let flags = self.0.source.counted_flags(stored.as_ref()).shareable();
        let is_inherited = |flag: &settings::Flag| stored.is_some() && flag.setting().is_some();
        flags
            .only(|it| it.is_printed && !is_inherited(it))
            .arguments()
    }

    /// Logs a new fault.
    pub(super) fn set_fault(&self, section: Section, fault: Option<String>) {
        let faults = &mut self.0.state().faults;
        let Some(error) = fault else {
            faults.remove(&section);
            return;
        };
        if faults.get(&section) != Some(&error) {
            tracing::error!(
                ?section,
                error,
                "failed to apply the cluster's settings; retrying"
            );
        }
        faults.insert(section, error);
    }

    /// Why this server refuses everybody but `system:masters`.
    pub fn lacks(&self) -> Option<String> {
        let state = self.0.state();
        let faults = state.faults.iter().filter(|(it, _)| it.guards_requests());
        let faults = Vec::from_iter(faults.map(|(_, why)| why.as_str()));
        (!faults.is_empty()).then(|| {
            format!(
                "{} serves only system:masters, because it lacks what the cluster's settings need: {}. Put the file in place, or \
                 change the setting with 'kubectl edit clustersettings cluster'",
                self.0.server,
                faults.join("; ")
            )
        })
    }

    /// Each voter's name and report. None for one that has not answered.
    pub(super) fn voters(&self) -> Vec<(String, Option<Report>)> {
        let own = self.0.report();
        let state = self.0.state();
        let report = |name: &String| {
            let report = if *name == own.server {
                Some(&own)
            } else {
                state.reports.get(name)
            };
            (name.clone(), report.cloned())
        };
        state.voters.iter().map(report).collect()
    }

    /// Whether that member has said that it refuses most clients.
    pub fn is_refusing(&self, member: &str) -> bool {
        if member == self.0.server {
            return self.lacks().is_some();
        }
        self.0
            .state()
            .reports
            .get(member)
            .is_some_and(|it| it.is_refusing)
    }
}
