//! Replaces a file atomically: a reader sees the old content or the new, and the new content survives a crash once the call returns.
//!
//! The temporary file is beside the target and has a fixed name, so a crash leaves at most one, which the next write removes.
//! Under a random name, such a copy of a key would outlast the key's rotation.
//! A path must have one writer at a time.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::Path;

/// Appended to the target's name while the file is being written.
pub const TEMPORARY_SUFFIX: &str = ".unfinished";
/// The mode of `fs::write`: only the umask restricts it.
pub const DEFAULT_MODE: u32 = 0o666;

/// On Unix the file has `mode`, less the umask, from its creation. Blocks.
pub fn write(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    write_with(path, content, mode, |_| Ok(()))
}

/// As [`write`]. `prepare` gets the path of the still empty temporary file, for example to change its owner.
pub fn write_with(
    path: &Path,
    content: &[u8],
    mode: u32,
    prepare: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(TEMPORARY_SUFFIX);
    let temporary = Path::new(&temporary);
    let mut file = create(temporary, mode)?;
    prepare(temporary)
        .and_then(|()| file.write_all(content))
        .and_then(|()| file.sync_all())
        .and_then(|()| fs::rename(temporary, path))
        .inspect_err(|_| drop(fs::remove_file(temporary)))?;
    sync_directory(directory_of(path))
}

/// Makes the creations, renames and removals in a directory durable. Only Unix can do that.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    if cfg!(unix) {
        File::open(path)?.sync_all()?;
    }
    Ok(())
}

fn directory_of(path: &Path) -> &Path {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

/// A leftover is not reused, because it would keep its mode and owner.
#[cfg_attr(not(unix), allow(unused_variables))]
fn create(path: &Path, mode: u32) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
    match options.open(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            fs::remove_file(path)?;
            options.open(path)
        }
        opened => opened,
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt;

    #[test]
    fn the_mode_is_set_before_the_content_despite_a_leftover() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.key");
        fs::write(&path, "old").unwrap();
        fs::write(directory.path().join("a.key.unfinished"), "left").unwrap();
        let reader = File::open(&path).unwrap();
        let prepare = |temporary: &Path| {
            let metadata = temporary.metadata()?;
            assert_eq!((metadata.len(), metadata.mode() & 0o777), (0, 0o600));
            Ok(())
        };
        write_with(&path, b"new", 0o600, prepare).unwrap();
        assert_eq!(io::read_to_string(reader).unwrap(), "old");
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
    }

    #[test]
    fn a_failure_keeps_the_old_file_and_leaves_no_other() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state");
        write(&path, b"old", DEFAULT_MODE).unwrap();
        let failed = write_with(&path, b"new", 0o600, |_| Err(ErrorKind::StorageFull.into()));
        assert_eq!(failed.unwrap_err().kind(), ErrorKind::StorageFull);
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
    }

    #[test]
    fn a_bare_name_is_in_the_current_directory() {
        assert_eq!(directory_of(Path::new("a")), Path::new("."));
        assert_eq!(directory_of(Path::new("/a")), Path::new("/"));
    }
}
