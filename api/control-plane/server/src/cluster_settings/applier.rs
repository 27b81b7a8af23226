//! Follows the object ClusterSettings and the configuration files of this server's flags, and puts the result in force.

use super::InForce;
use super::guard::Guard;
use crate::Config;
use apiserver::Security;
use apiserver::control_loop::{ControlLoop, RESYNC_INTERVAL, RunsOn, Schedule, Trigger};
use apiserver::registry::Registry;
use async_trait::async_trait;
use eventstore::View;
use nodes::Hub;
use security::config::Console;
use security::{Builder, Frontend};
use settings::table::{self, ELECTION_TIMEOUT, NODE_GRACE};
use settings::{Kind, Section, Settings, Stored};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use types::cluster_settings::RESOURCE;

/// Requests wait for a change to be applied.
const MIN_INTERVAL: Duration = Duration::from_millis(50);
/// How often the flags' files are read again, and a missing file is looked for.
const FILE_INTERVAL: Duration = Duration::from_secs(1);
const GUARDING: [Section; 4] = [
    Section::Authentication,
    Section::Authorization,
    Section::Admission,
    Section::Audit,
];

pub(crate) struct Applier {
    in_force: InForce,
    registry: Registry,
    hub: Hub,
    builder: Builder,
    console: Option<Console>,
    pub security: watch::Sender<Arc<Security>>,
    pub frontend: watch::Sender<Arc<Frontend>>,
    /// What the data directory has.
    copy: Option<Stored>,
    /// The last error in the flags' files, which is logged once.
    file_error: Option<String>,
}

/// The newer of the store's settings and those that were known.
fn newest(view: &View, known: Option<Stored>) -> Option<Stored> {
    known.filter(|it| it.is_ahead_of(view)).or_else(|| {
        let is_drill = archive::lineage::read(view).is_drill;
        Some(Stored {
            is_drill,
            ..Stored::of(view)?
        })
    })
}

fn merge(stored: Option<&Stored>, given: &Settings) -> Settings {
    stored
        .map_or_default(Stored::inherited)
        .overridden_by(given)
}

impl InForce {
    /// For a server whose store is open. Raft has been started with `before_start`. An error names the flag at fault.
    pub fn at_start(
        config: &Config,
        view: &View,
        before_start: &Settings,
    ) -> Result<Self, settings::FlagError> {
        let source = &config.settings;
        let stored = newest(view, source.copy.clone());
        let given = source.given(stored.as_ref())?;
        let wanted = merge(stored.as_ref(), &given);

        let mut values = wanted.clone();
        values.set(
            &ELECTION_TIMEOUT,
            before_start.get(&ELECTION_TIMEOUT).cloned(),
        );
        let this = Self::new(&config.name, source.clone());
        this.0.values.send_replace(Arc::new(values));
        log_inherited(&wanted, &given);

        let mut state = this.0.state();
        state.given = given;
        state.stored = stored;
        state.wanted = wanted;
        drop(state);
        Ok(this)
    }
}

fn log_inherited(wanted: &Settings, given: &Settings) {
    let inherited = wanted.iter().filter(|(it, _)| !given.has(it));
    let flags =
        Vec::from_iter(inherited.map(|(it, _)| format!("--{}={}", it.flag, wanted.shown(it))));
    if !flags.is_empty() {
        tracing::info!(
            settings = flags.join(" "),
            "inheriting from ClusterSettings"
        );
    }
}

impl Applier {
    /// Applies the settings of the start. It fails only for what the flags alone have caused.
    pub fn start(
        config: &Config,
        in_force: &InForce,
        hub: &Hub,
        ca_pem: &str,
        background: &mut Vec<AbortHandle>,
    ) -> Result<Self, String> {
        let (registry, values) = (hub.registry(), in_force.values());
        let delegation = config.mirror.as_ref().and_then(|it| it.delegation());
        let mut builder = Builder::start(
            &values,
            registry,
            &config.data_dir,
            ca_pem,
            delegation,
            background,
        );
        let mut faults = builder.update(&values).into_iter();
        if let Some((_, why)) = faults.find(|(section, _)| in_force.has_only_flags(*section)) {
            return Err(why);
        }

        let mut this = Self {
            in_force: in_force.clone(),
            registry: registry.clone(),
            hub: hub.clone(),
            builder,
            console: config.console,
            security: watch::Sender::default(),
            frontend: watch::Sender::default(),
            copy: config.settings.copy.clone(),
            file_error: None,
        };
        this.apply(values, in_force.stored().map_or(0, |it| it.revision));
        Ok(this)
    }

    /// The flags' values now. A file that has become invalid leaves the previous ones.
    fn read_flags(&mut self, stored: Option<&Stored>) -> Settings {
        let source = &self.in_force.0.source;
        let counted = source.counted_flags(stored);
        let previous = self.in_force.0.state().given.only(|it| counted.has(it));

        let given = source.given(stored).map_err(|error| error.to_string());
        let checked = given.and_then(|given| {
            let merged = merge(stored, &given);
            for setting in given.differences(&previous) {
                security::documents::check(&merged, setting.section)?;
            }
            Ok(given)
        });

        let error = checked.as_ref().err().cloned();
        if error.is_some() && error != self.file_error {
            tracing::error!(
                error,
                "failed to reload a configuration file; keeping the previous configuration"
            );
        }
        self.file_error = error;
        checked.unwrap_or(previous)
    }

    /// `revision`: the last change of the object that `values` follow.
    fn apply(&mut self, values: Arc<Settings>, revision: u64) {
        let mut faults = self.builder.update(&values);
        for section in GUARDING {
            self.in_force.set_fault(section, faults.remove(&section));
        }
        let lacks = self.in_force.lacks();
        self.registry.replica().promotion_hold().set(lacks.clone());

        let guard = Arc::new(Guard(self.in_force.clone()));
        self.registry
            .set_plugins(self.builder.plugins(&values).with(guard));
        self.hub.set_grace(values.duration(&NODE_GRACE));
        self.frontend
            .send_replace(Arc::new(self.builder.frontend(&values, self.console)));
        self.in_force.0.values.send_replace(values);

        // Last, because it releases the waiting requests.
        self.security.send_replace(Arc::new(Security {
            lacks: lacks.map(Arc::from),
            revision,
            ..self.builder.security()
        }));
    }

    /// Tried again at each pass until it succeeds.
    fn save_copy(&mut self, stored: Option<Stored>) {
        let Some(stored) = stored.filter(|it| self.copy.as_ref() != Some(it)) else {
            return;
        };
        let directory = &self.registry.replica().seams().directory;
        match seams::blocking(|| directory.write_file(Stored::FILE, &stored.to_file())) {
            Ok(()) => self.copy = Some(stored),
            Err(error) => tracing::warn!(%error, "failed to write {}; retrying", Stored::FILE),
        }
    }
}

#[async_trait]
impl ControlLoop for Applier {
    fn schedule(&self) -> Schedule {
        Schedule {
            name: "settings",
            runs_on: RunsOn::EveryServer,
            triggers: vec![
                Trigger::Resource(RESOURCE),
                Trigger::Object(Stored::record_key()),
            ],
            min_interval: MIN_INTERVAL,
        }
    }

    async fn pass(&mut self, view: View, _: bool) -> Duration {
        let stored = newest(&view, self.in_force.stored());
        let given = self.read_flags(stored.as_ref());
        let wanted = merge(stored.as_ref(), &given);
        let reads_files = given
            .iter()
            .any(|(it, _)| matches!(it.kind, Kind::Document));

        let (current, mut values) = (self.in_force.values(), wanted.clone());
        for setting in table::all().filter(|it| it.needs_restart) {
            values.set(setting, current.get(setting).cloned());
        }
        let changed = Vec::from_iter(current.differences(&values).iter().map(|it| it.flag));
        if !changed.is_empty() {
            tracing::info!(settings = changed.join(" "), "applying changed settings");
        }

        {
            let mut state = self.in_force.0.state();
            state.given = given;
            state.stored.clone_from(&stored);
            state.wanted = wanted;
        }
        let revision = view
            .last_change(RESOURCE)
            .max(stored.as_ref().map_or(0, |it| it.revision));
        let is_applied = values == *current && self.security.borrow().revision == revision;
        if !is_applied || self.in_force.lacks().is_some() {
            self.apply(Arc::new(values), revision);
        }
        self.save_copy(stored);

        if reads_files || self.in_force.lacks().is_some() {
            return FILE_INTERVAL;
        }
        RESYNC_INTERVAL
    }
}
