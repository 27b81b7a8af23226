//! The paths on the servers' hosts that settings name, also inside a configuration file.

use crate::kind::Kind;
use crate::setting::Setting;
use crate::table::{self, ADMISSION_CONFIG, ARCHIVE, AUTHORIZATION_CONFIG};
use crate::values::Settings;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use types::json::{items, text};

/// The JSON pointers, within the value, of the files that each server reads.
fn inputs(setting: &Setting, value: &Value) -> Vec<String> {
    let (list, field) = match setting.kind {
        Kind::HostFile => return vec![String::new()],
        _ if *setting == AUTHORIZATION_CONFIG => {
            ("authorizers", "webhook/connectionInfo/kubeConfigFile")
        }
        _ if *setting == ADMISSION_CONFIG => ("plugins", "configuration/kubeConfigFile"),
        _ => return Vec::new(),
    };
    let indexes = 0..items(&value[list]).len();
    indexes.map(|it| format!("/{list}/{it}/{field}")).collect()
}

impl Settings {
    /// The files that each server reads for this setting.
    pub fn input_files_of(&self, setting: &Setting) -> BTreeSet<String> {
        let Some(value) = self.get(setting) else {
            return BTreeSet::new();
        };
        let pointers = inputs(setting, value);
        let paths = pointers.iter().filter_map(|it| value.pointer(it)?.as_str());
        paths
            .filter(|it| !it.is_empty())
            .map(str::to_owned)
            .collect()
    }

    pub fn input_files(&self) -> BTreeSet<String> {
        table::all()
            .flat_map(|it| self.input_files_of(it))
            .collect()
    }

    /// The same with the files and directories that each server writes.
    pub fn host_paths_of(&self, setting: &Setting) -> BTreeSet<String> {
        let value = self.get(setting).map_or("", text);
        let is_output = match setting.kind {
            Kind::OutputFile => self.has(setting) && value != "-",
            _ => {
                *setting == ARCHIVE && url::Url::parse(value).is_ok_and(|it| it.scheme() == "file")
            }
        };

        let mut paths = self.input_files_of(setting);
        paths.extend(is_output.then(|| value.to_owned()));
        paths
    }

    /// Replaces the input files that `moved` has new paths for.
    pub fn move_files(&mut self, moved: &BTreeMap<String, String>) {
        for setting in table::all() {
            let Some(mut value) = self.get(setting).cloned() else {
                continue;
            };
            for pointer in inputs(setting, &value) {
                if let Some(path) = value.pointer_mut(&pointer)
                    && let Some(new) = moved.get(text(path))
                {
                    *path = new.as_str().into();
                }
            }
            self.set(setting, Some(value));
        }
    }
}
