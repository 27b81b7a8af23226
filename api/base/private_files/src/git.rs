//! Adds patterns to `info/exclude` of the git repository around a directory, as gitrepository-layout(5) describes it.
//!
//! That file is never committed, and git need not be installed where Reckon runs, for example in a container.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use nix::fcntl::OFlag;
use nix::unistd::geteuid;

use crate::{MARKER, is_marker};

const HEADING: &str = "# Reckon's keys and history";

/// The pattern that matches exactly this name or path.
pub fn escape(name: &str) -> String {
    let mut pattern = String::new();
    for character in name.chars() {
        match character {
            '\\' | '*' | '?' | '[' | ' ' => pattern.extend(['\\', character]),
            // A pattern is one line.
            '\n' | '\r' => pattern.push('?'),
            _ => pattern.push(character),
        }
    }
    pattern
}

/// Does nothing outside a repository, or below a directory that is ignored whole.
pub(crate) fn exclude(directory: &Path, patterns: &[&str]) -> io::Result<()> {
    let directory = match directory.canonicalize() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        resolved => resolved?,
    };
    let Some(work_tree) = work_tree(&directory) else {
        return Ok(());
    };

    let inner = directory.trim_prefix(work_tree);
    let prefix = escape(&Path::new("/").join(inner).to_string_lossy());
    let prefix = prefix.trim_end_matches('/');
    let lines = patterns.iter().map(|pattern| format!("{prefix}/{pattern}"));
    append(&common_directory(work_tree)?.join("info"), lines)
}

/// The root of the nearest work tree. Like git, it distrusts a repository that a stranger has put above the directory, as in /tmp.
fn work_tree(directory: &Path) -> Option<&Path> {
    for ancestor in directory.ancestors() {
        if is_marker(&ancestor.join(MARKER)) {
            return None;
        }
        if let Ok(git) = ancestor.join(".git").symlink_metadata() {
            let owners = [geteuid().as_raw(), ancestor.metadata().ok()?.uid()];
            return owners.contains(&git.uid()).then_some(ancestor);
        }
    }
    None
}

/// In a submodule or a linked work tree, `.git` is a file that names the repository.
fn common_directory(work_tree: &Path) -> io::Result<PathBuf> {
    let mut git = work_tree.join(".git");
    if git.is_file() {
        let link = fs::read_to_string(&git)?;
        git = work_tree.join(link.trim_start_matches("gitdir:").trim());
    }

    match fs::read_to_string(git.join("commondir")) {
        Ok(common) => Ok(git.join(common.trim())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(git),
        Err(error) => Err(error),
    }
}

/// Appends the lines that the file lacks.
fn append(info: &Path, lines: impl Iterator<Item = String>) -> io::Result<()> {
    if !info.is_dir() {
        fs::create_dir(info)?;
    }
    let mut file = File::options()
        .read(true)
        .append(true)
        .create(true)
        // Root may write to a user's repository.
        .custom_flags(OFlag::O_NOFOLLOW.bits())
        .open(info.join("exclude"))?;
    let mut known = Vec::new();
    file.read_to_end(&mut known)?;
    let known = String::from_utf8_lossy(&known);

    let mut added = String::new();
    for line in std::iter::once(HEADING.to_owned()).chain(lines) {
        if known.lines().all(|it| it != line) {
            added += &line;
            added.push('\n');
        }
    }
    if !added.is_empty() && !known.is_empty() && !known.ends_with('\n') {
        added.insert(0, '\n');
    }
    file.write_all(added.as_bytes())
}
