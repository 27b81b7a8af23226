//! Lists and reads the manifests of a directory. All of it blocks.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use walkdir::{DirEntry, WalkDir};

const EXTENSIONS: [&str; 3] = ["json", "yaml", "yml"];
/// `NAME.skip` excludes the file or directory `NAME`, as in k3s.
const SKIP_SUFFIX: &str = ".skip";
const MAX_FILES: usize = 1_000;
/// Entries of any kind that one listing visits.
const MAX_ENTRIES: usize = 10_000;
/// Levels of subdirectories.
const MAX_DEPTH: usize = 8;
/// Of a path relative to the directory, which is part of a user name.
const MAX_PATH_BYTES: usize = 255;
const MAX_FILE_BYTES: u64 = 8 << 20;
/// The name under which a problem of the directory itself is listed.
const ROOT: &str = ".";

/// Changes whenever a file is written or replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    inode: u64,
    bytes: u64,
    changed: (i64, i64),
}

impl Stamp {
    fn of(metadata: &Metadata) -> Self {
        Self {
            inode: metadata.ino(),
            bytes: metadata.len(),
            changed: (metadata.ctime(), metadata.ctime_nsec()),
        }
    }
}

/// A manifest, or the reason why a file or a directory cannot be used.
pub type Entry = Result<Stamp, String>;

/// The entries by their paths relative to `root`. Symbolic links are followed.
pub fn list(root: &Path) -> BTreeMap<String, Entry> {
    let mut entries = BTreeMap::new();
    if let Err(error) = fs::read_dir(root) {
        let why = format!("failed to read the directory {}: {error}", root.display());
        return BTreeMap::from([(ROOT.to_owned(), Err(why))]);
    }
    let walk = WalkDir::new(root).follow_links(true).min_depth(1);
    let walk = walk.max_depth(MAX_DEPTH + 1).sort_by_file_name();
    let walk = walk.into_iter().filter_entry(|it| !is_excluded(it.path()));
    for (count, found) in walk.enumerate() {
        let (path, entry) = match &found {
            Ok(found) => (found.path(), entry_of(found)),
            Err(error) => (error.path().unwrap_or(root), problem_of(error)),
        };
        if count == MAX_ENTRIES || (entry.is_some() && entries.len() == MAX_FILES) {
            let why = format!(
                "the directory has over {MAX_FILES} manifests or {MAX_ENTRIES} entries; {path:?} and those after it are not applied"
            );
            entries.insert(ROOT.to_owned(), Err(why));
            break;
        }
        let Some(entry) = entry else { continue };
        let path = path.trim_prefix(root);
        match path.to_str().filter(|name| is_valid_name(name)) {
            Some(name) => entries.insert(name.to_owned(), entry),
            None => {
                let why = format!(
                    "the path must be UTF-8 without control characters, and at most {MAX_PATH_BYTES} bytes long; rename the file"
                );
                entries.insert(format!("{path:?}"), Err(why))
            }
        };
    }
    entries
}

/// Whether the file is gone from a directory that is still there. One that is only skipped or unreadable is not.
pub fn is_removed(root: &Path, name: &str) -> bool {
    let found = root.join(name).symlink_metadata();
    root.is_dir() && found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

/// The text with Unix line ends, or `None` if the file has changed since it was listed.
pub fn read(path: &Path, listed: Stamp) -> Result<Option<String>, String> {
    let failed = |error: io::Error| format!("failed to read the file: {error}");
    let is_as_listed = || fs::metadata(path).is_ok_and(|now| Stamp::of(&now) == listed);
    if !is_as_listed() {
        return Ok(None);
    }
    let mut bytes = Vec::new();
    let mut file = File::open(path).map_err(failed)?.take(MAX_FILE_BYTES);
    file.read_to_end(&mut bytes).map_err(failed)?;
    if !is_as_listed() {
        return Ok(None);
    }
    let text = encoding::yaml::decode_text(&bytes).map_err(|error| error.to_string())?;
    Ok(Some(text.replace("\r\n", "\n").replace('\r', "\n")))
}

fn is_valid_name(name: &str) -> bool {
    (1..=MAX_PATH_BYTES).contains(&name.len()) && !name.contains(char::is_control)
}

fn is_excluded(path: &Path) -> bool {
    let mut marker = path.as_os_str().to_owned();
    marker.push(SKIP_SUFFIX);
    let name = path.file_name().unwrap_or_default();
    name.as_encoded_bytes().starts_with(b".") || Path::new(&marker).symlink_metadata().is_ok()
}

fn has_extension(path: &Path) -> bool {
    let own = path.extension().unwrap_or_default();
    EXTENSIONS.iter().any(|it| own.eq_ignore_ascii_case(it))
}

fn entry_of(found: &DirEntry) -> Option<Entry> {
    if found.file_type().is_dir() {
        let why = || format!("subdirectories may be nested {MAX_DEPTH} deep; this one is not read");
        return (found.depth() > MAX_DEPTH).then(|| Err(why()));
    }
    has_extension(found.path()).then(|| match fs::metadata(found.path()) {
        Err(error) => Err(format!("failed to read the file: {error}")),
        // Opening a named pipe would block.
        Ok(metadata) if !metadata.is_file() => Err("it is not a regular file".to_owned()),
        Ok(metadata) if metadata.len() > MAX_FILE_BYTES => Err(format!(
            "the file is larger than {} MiB; split it",
            MAX_FILE_BYTES >> 20
        )),
        Ok(metadata) => Ok(Stamp::of(&metadata)),
    })
}

/// The walk reports broken links before it filters them, such as the lock files of Emacs.
fn problem_of(error: &walkdir::Error) -> Option<Entry> {
    let path = error.path()?;
    let why = match error.io_error() {
        Some(error) => format!("failed to read it: {error}"),
        None => "the symbolic link leads to a directory that contains it".to_owned(),
    };
    (!is_excluded(path) && (has_extension(path) || path.is_dir())).then_some(Err(why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_stops_at_its_bounds_and_says_so() {
        for (count, extension, listed) in [
            (MAX_FILES, "yaml", (MAX_FILES, false)),
            (MAX_FILES + 1, "yaml", (MAX_FILES, true)),
            (MAX_ENTRIES + 1, "txt", (0, true)),
        ] {
            let root = tempfile::tempdir().unwrap();
            for number in 0..count {
                fs::write(root.path().join(format!("{number}.{extension}")), "").unwrap();
            }
            let entries = list(root.path());
            let files = entries.values().flatten().count();
            assert_eq!((files, entries.contains_key(ROOT)), listed);
        }
    }

    #[test]
    fn a_file_that_changes_after_the_listing_is_not_read() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("a.yaml");
        fs::write(&path, "a\r\nb\r").unwrap();
        let stamp = list(root.path()).remove("a.yaml").unwrap().unwrap();
        assert_eq!(read(&path, stamp), Ok(Some("a\nb\n".to_owned())));
        fs::write(&path, "a").unwrap();
        assert_eq!(read(&path, stamp), Ok(None));
    }
}
