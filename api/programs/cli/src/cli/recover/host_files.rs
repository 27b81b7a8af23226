//! Writes back the credential files that the recovered ClusterSettings name by their paths, from the servers' bundles.

use std::collections::BTreeMap;
use std::path::Path;

use archive::recovery_key::Bundle;
use client::output::escape;
use settings::Settings;

use super::servers::{DIRECTORY, write_private};

/// The contents of the files that the bundles have, by path.
pub struct HostFiles(BTreeMap<String, String>);

impl HostFiles {
    /// Only those that this machine lacks. No file is ever replaced.
    pub fn lost(bundles: &[Bundle]) -> Self {
        let saved = bundles
            .iter()
            .rev()
            .flat_map(|it| &it.shared)
            .flat_map(|it| it.files.clone());
        Self(
            saved
                .filter(|(path, _)| !Path::new(path).exists())
                .collect(),
        )
    }

    /// A place in the data directory for each, because a drill must leave no credential behind.
    pub fn within(&self, data_dir: &Path) -> BTreeMap<String, String> {
        let folder = std::path::absolute(data_dir)
            .unwrap_or_else(|_| data_dir.to_owned())
            .join(DIRECTORY);
        let place = |(number, path): (usize, &String)| {
            let name = Path::new(path).file_name().unwrap_or_default().display();
            (
                path.clone(),
                folder
                    .join(format!("{number}-{name}"))
                    .display()
                    .to_string(),
            )
        };
        (1..).zip(self.0.keys()).map(place).collect()
    }

    /// Writes those that `settings` name, and returns the lines for the operator.
    pub fn write_back(&self, settings: &Settings, data_dir: &Path) -> anyhow::Result<String> {
        let (needed, within) = (settings.input_files(), self.within(data_dir));
        let mut text = String::new();
        for (path, contents) in &self.0 {
            let spare = &within[path];
            if needed.contains(spare) {
                write_private(Path::new(spare), contents)?;
            } else if needed.contains(path) {
                text += &match write_private(Path::new(path), contents) {
                    Ok(()) => format!("\nWrote back {}.", escape(path)),
                    Err(error) => {
                        write_private(Path::new(spare), contents)?;
                        format!(
                            "\n{}",
                            escape(&format!("Warning: {error:#}. Copy it there from {spare}."))
                        )
                    }
                };
            }
        }

        let (present, absent): (Vec<_>, Vec<_>) =
            needed.iter().partition(|it| Path::new(it).exists());
        let list =
            |paths: Vec<&String>| Vec::from_iter(paths.into_iter().map(|it| escape(it))).join(", ");
        if !absent.is_empty() {
            text += &format!(
                "\nWarning: the cluster's settings name files that this machine lacks, so its server may serve only system:masters until they are there: {}.",
                list(absent)
            );
        }
        if !present.is_empty() {
            text += &format!(
                "\nEvery other server needs these files at the same paths: {}.",
                list(present)
            );
        }
        Ok(text)
    }
}
