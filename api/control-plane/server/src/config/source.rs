//! Where a server's settings come from: its flags, then the cluster's stored settings, then what it took over at a join under level 10.

use settings::{FlagError, Flags, Kind, Settings, Stored, table};
use std::path::Path;

#[derive(Clone, Debug, Default)]
pub struct SettingsSource {
    /// All that it was started with, also those of its machine.
    pub flags: Flags,
    /// The address ranges and the virtual IP of the server that admitted it. Each counts as a flag until the cluster has a value of its own.
    pub from_join: Flags,
    /// The copy in its data directory.
    pub copy: Option<Stored>,
}

impl SettingsSource {
    /// With only these arguments, such as `--node-grace=8`.
    pub fn of_arguments<T: AsRef<str>>(arguments: impl IntoIterator<Item = T>) -> Self {
        Self {
            flags: Flags::of_arguments(arguments),
            ..Self::default()
        }
    }

    /// `arguments` are those in the answer to a join.
    pub fn taken_at_join(arguments: &[String]) -> Flags {
        let taken = [
            &table::CLUSTER_CIDR,
            &table::SERVICE_CIDR,
            &table::VIRTUAL_IP,
        ];
        Flags::of_arguments(arguments)
            .only(|flag| flag.setting().is_some_and(|it| taken.contains(&it)))
    }

    /// None if there is no readable copy. The store then gives the settings.
    pub fn read_copy(data_dir: &Path) -> Option<Stored> {
        let content = raft_storage::small_file::read(&data_dir.join(Stored::FILE)).ok()??;
        serde_json::from_slice(&content).ok()
    }

    /// `json` is the copy in the answer to a join.
    pub fn write_copy(data_dir: &Path, json: &[u8]) -> Result<(), seams::DiskError> {
        raft_storage::small_file::write(&data_dir.join(Stored::FILE), json)
    }

    /// The flags that count beside these stored settings.
    pub fn counted_flags(&self, stored: Option<&Stored>) -> Flags {
        let is_decided = |setting| stored.is_some_and(|it| it.has_decided(setting));
        let from_join = self
            .from_join
            .only(|flag| !flag.setting().is_some_and(is_decided));
        self.flags.or(&from_join)
    }

    /// Their values, with the present contents of the configuration files.
    pub fn given(&self, stored: Option<&Stored>) -> Result<Settings, FlagError> {
        self.counted_flags(stored)
            .settings(security::documents::read)
    }

    /// Fails for an invalid configuration file of the flags.
    fn check_flags(&self, merged: &Settings) -> Result<(), FlagError> {
        for setting in table::all().filter(|it| matches!(it.kind, Kind::Document)) {
            let Some(path) = self.flags.last(setting) else {
                continue;
            };
            let Err(error) = security::documents::check(merged, setting.section) else {
                continue;
            };
            // Any other error may be due to a setting that is not known yet.
            if let Some(why) = error.strip_prefix(&format!("--{}: ", setting.flag)) {
                return Err(FlagError {
                    flag: setting.flag,
                    value: path.to_owned(),
                    why: why.to_owned(),
                });
            }
        }
        Ok(())
    }

    /// The settings as far as they are known while the store is closed. An error names the flag and its file.
    pub fn before_start(&self) -> Result<Settings, FlagError> {
        let inherited = self.copy.as_ref().map_or_default(Stored::inherited);
        let merged = inherited.overridden_by(&self.given(self.copy.as_ref())?);
        self.check_flags(&merged)?;
        Ok(merged)
    }
}
