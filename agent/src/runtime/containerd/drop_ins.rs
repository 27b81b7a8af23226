//! Merges an administrator's TOML files into containerd's configuration. The `imports` of containerd 1 would replace a plugin's whole section.

use std::fs;
use std::path::{Path, PathBuf};

use toml::{Table, Value};

use super::ContainerdError;

/// The agent relies on its own values of these.
const FIXED: [&[&str]; 5] = [
    &["version"],
    &["root"],
    &["state"],
    &["imports"],
    &["grpc", "address"],
];

const NRI: &str = "io.containerd.nri.v1.nri";

/// In the order of their names.
pub(super) fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    let mut files =
        Vec::from_iter(paths.filter(|path| path.extension().is_some_and(|it| it == "toml")));
    files.sort();
    files
}

pub(super) fn apply(generated: &str, dir: &Path) -> Result<Table, ContainerdError> {
    let refuse = |path: &Path, why: String| ContainerdError::DropIn {
        path: path.to_owned(),
        why,
    };
    let mut config: Table = generated
        .parse()
        .map_err(|error: toml::de::Error| refuse(dir, error.to_string()))?;
    for path in files(dir) {
        let text = fs::read_to_string(&path).map_err(|error| refuse(&path, error.to_string()))?;
        // The parser's own message would quote the line, which may hold a password.
        let more: Table = text.parse().map_err(|error: toml::de::Error| {
            let line = text
                .bytes()
                .take(error.span().map_or(0, |span| span.start))
                .filter(|byte| *byte == b'\n')
                .count()
                + 1;
            refuse(&path, format!("line {line}: {}", error.message()))
        })?;
        if let Some(key) = FIXED
            .iter()
            .find(|key| get(&more, key).is_some_and(|value| Some(value) != get(&config, key)))
        {
            let own = get(&config, key).map_or("unset".to_owned(), Value::to_string);
            return Err(refuse(&path, format!("{} must stay {own}", key.join("."))));
        }
        merge(&mut config, more);
    }
    if get(&config, &["plugins", NRI, "disable"]) == Some(&Value::Boolean(false))
        && let Some(Value::Array(disabled)) = config.get_mut("disabled_plugins")
    {
        disabled.retain(|it| it.as_str() != Some(NRI));
    }
    Ok(config)
}

pub(super) fn snapshotter(config: &Table) -> Option<&str> {
    let of_version_3 = get(
        config,
        &["plugins", "io.containerd.cri.v1.images", "snapshotter"],
    );
    of_version_3
        .or_else(|| {
            get(
                config,
                &[
                    "plugins",
                    "io.containerd.grpc.v1.cri",
                    "containerd",
                    "snapshotter",
                ],
            )
        })?
        .as_str()
}

fn get<'a>(table: &'a Table, key: &[&str]) -> Option<&'a Value> {
    key[1..]
        .iter()
        .try_fold(table.get(key[0])?, |value, part| value.get(part))
}

fn merge(into: &mut Table, more: Table) {
    for (key, value) in more {
        match (into.get_mut(&key), value) {
            (Some(Value::Table(held)), Value::Table(more)) => merge(held, more),
            (_, value) => drop(into.insert(key, value)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_of_nri_loads_its_plugin() {
        for (disable, left) in [(false, vec!["opt"]), (true, vec!["opt", NRI])] {
            let dir = tempfile::tempdir().unwrap();
            fs::write(
                dir.path().join("nri.toml"),
                format!("plugins.'{NRI}'.disable = {disable}"),
            )
            .unwrap();
            assert_eq!(
                apply(&format!("disabled_plugins = ['opt', '{NRI}']"), dir.path()).unwrap()["disabled_plugins"],
                left.into()
            );
        }
    }

    #[test]
    fn tables_are_merged_and_the_agents_keys_are_kept() {
        for (text, expected) in [
            ("version = 2\n[grpc]\nuid = 5", "address = \"s\"\nuid = 5"),
            ("version = 3", "a.toml: version must stay 2"),
            ("grpc.address = 'other'", "grpc.address must stay \"s\""),
            ("\npassword = secret", "a.toml: line 2: "),
        ] {
            let dir = tempfile::tempdir().unwrap();
            fs::write(dir.path().join("a.toml"), text).unwrap();
            fs::write(dir.path().join("a.toml.bak"), "not TOML").unwrap();
            let said = apply("version = 2\ngrpc.address = 's'", dir.path())
                .map_or_else(|error| error.to_string(), |config| config.to_string());
            assert!(
                said.contains(expected) && !said.contains("secret"),
                "{said}"
            );
        }
    }
}
