//! The files that the Debian package or the tarball has installed.

use std::fs;
use std::io::ErrorKind;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result, bail};

use super::tree;
use crate::installation::{Installation, Role};

const PREFIX: &str = "/usr/local";
/// `packaging/install` writes it: one path a line, relative to the prefix.
const LIST: &str = "share/reckon/installed-files";
/// Only Reckon has files in these. An earlier release's have other names and are in no list.
const OWN_DIRECTORIES: [&str; 2] = ["share/doc/reckon", "share/reckon"];
const UNIT_DIRECTORIES: [&str; 4] = [
    "/etc/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];

pub fn has_unit(installation: &Installation, role: Role) -> bool {
    let mut directories = UNIT_DIRECTORIES.iter().map(|it| installation.path(it));
    directories.any(|directory| directory.join(role.unit()).is_file())
}

pub fn has_debian_package(installation: &Installation) -> bool {
    installation
        .path("/var/lib/dpkg/info/reckon.list")
        .is_file()
}

/// In the order of deletion: the program and the list come last, so that an interrupted run can be repeated.
pub fn of_tarball(installation: &Installation) -> Result<Vec<PathBuf>> {
    let prefix = installation.path(PREFIX);
    let list = prefix.join(LIST);
    let text = match fs::read_to_string(&list) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        text => text.with_context(|| format!("failed to read {}", list.display()))?,
    };
    let mut files = Vec::from_iter(text.lines().filter(|line| !line.is_empty()));
    for file in &files {
        let is_below = Path::new(file)
            .components()
            .all(|it| matches!(it, Component::Normal(_)));
        let is_directory = prefix
            .join(file)
            .symlink_metadata()
            .is_ok_and(|it| it.is_dir());
        if !is_below || is_directory {
            bail!(
                "{} lists '{file}', which is not a file below {}: remove that line",
                list.display(),
                prefix.display()
            );
        }
    }
    files.retain(|file| {
        !OWN_DIRECTORIES
            .iter()
            .any(|it| Path::new(file).starts_with(it))
    });
    files.sort_by_key(|file| file.starts_with("bin/"));
    Ok(files
        .iter()
        .chain(&OWN_DIRECTORIES)
        .map(|it| prefix.join(it))
        .collect())
}

/// The configuration and the credentials in /etc/reckon that exist. dpkg must delete its own, or it would not install them again.
pub fn configuration(installation: &Installation) -> Vec<PathBuf> {
    let directory = installation.path("/etc/reckon");
    let is_own = |name: &String| {
        let suffix = Role::ALL
            .iter()
            .find_map(|role| name.strip_prefix(&role.to_string()));
        matches!(suffix, Some(".env" | "-token"))
            || (suffix == Some(".toml") && !has_debian_package(installation))
    };
    let names = tree::names(&directory).into_iter().filter(is_own);
    names.map(|name| directory.join(name)).collect()
}
