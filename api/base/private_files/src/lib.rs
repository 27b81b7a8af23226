//! Keeps Reckon's keys and history from other users and from git, and changes nothing else in a directory that existed.
//!
//! A directory of Reckon's own gets a `.gitignore` for all its content. In a user's directory, such a file would hide or mix with the
//! user's files, so Reckon's entries go into the repository's `info/exclude`. Only a failure to create a directory is an error, because
//! a server must start on a full disk and on a volume that belongs to another user. All functions block.

mod git;
#[cfg(test)]
mod tests;

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

pub use git::escape;

/// The mode of a directory that only its owner may enter.
pub const PRIVATE: u32 = 0o700;
/// The mode of a directory that other users pass through, such as a container's user namespace. Only the umask restricts it.
pub const TRAVERSABLE: u32 = 0o777;

/// The file that marks a directory as Reckon's own.
pub const MARKER: &str = ".gitignore";
const MARKER_TEXT: &str = "# Created by Reckon: this directory holds keys or history.\n*\n";

/// Creates a directory that holds only Reckon's files, such as `pki/`, or makes an existing one private.
///
/// A marked directory is left as it is, so an operator can open it to a group afterwards.
pub fn own_directory(path: &Path) -> io::Result<()> {
    if is_marker(&path.join(MARKER)) {
        return Ok(());
    }

    let mut builder = DirBuilder::new();
    builder.recursive(true).mode(PRIVATE).create(path)?;
    if let Err(error) = fs::set_permissions(path, Permissions::from_mode(PRIVATE)) {
        tracing::warn!(directory = %path.display(), %error, "failed to restrict a directory's permissions; other users may be able to read it");
    }
    mark(path);
    Ok(())
}

/// Creates a directory that the user has named, with `mode`, as Reckon's own. One that exists stays as it is.
pub fn named_directory(path: &Path, mode: u32) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }

    DirBuilder::new().recursive(true).mode(mode).create(path)?;
    mark(path);
    Ok(())
}

/// Makes git ignore the entries of `directory` that match these patterns of gitignore(5). They need not exist yet.
pub fn ignore<'a>(directory: &Path, patterns: impl IntoIterator<Item = &'a str>) {
    if let Err(error) = git::exclude(directory, &Vec::from_iter(patterns)) {
        tracing::warn!(directory = %directory.display(), %error, "failed to exclude Reckon's files from git");
    }
}

/// Makes git ignore one file, which need not exist yet.
pub fn ignore_file(path: &Path) {
    if let Ok(path) = std::path::absolute(path)
        && let (Some(directory), Some(name)) = (path.parent(), path.file_name())
    {
        ignore(directory, [escape(&name.to_string_lossy()).as_str()]);
    }
}

/// Whether this is a `.gitignore` that Reckon wrote, and not the user's.
pub fn is_marker(path: &Path) -> bool {
    path.ends_with(MARKER) && fs::read(path).is_ok_and(|text| text == MARKER_TEXT.as_bytes())
}

fn mark(directory: &Path) {
    let path = directory.join(MARKER);
    let written = File::create_new(&path).and_then(|mut file| {
        let written = file.write_all(MARKER_TEXT.as_bytes());
        // An empty file would pass for the user's.
        written.inspect_err(|_| drop(fs::remove_file(&path)))
    });

    let Err(error) = written else {
        return;
    };
    if error.kind() != ErrorKind::AlreadyExists {
        tracing::warn!(file = %path.display(), %error, "failed to write a .gitignore");
    }
    ignore(directory, ["*"]);
}
