//! A file of objects that only grows, until it is compacted: the form of the agent's saved view.
//!
//! A change is committed before the agent acts on it, and a file that cannot be written is deleted. So a journal is never older than
//! what the node does. Nothing is synced, because no journal is used after a reboot.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use bytes::Buf;
use prost::Message;

use crate::proto::Object;

/// It is followed by the length and the CRC-32 of the committed records.
const TYPE_LINE: &[u8] = b"reckon view 1\n";
const HEADER_BYTES: u64 = TYPE_LINE.len() as u64 + 12;
/// A file is compacted once it has doubled, and grown by this much more.
const SLACK_BYTES: u64 = 1 << 20;

/// Writes nothing before [`Self::begin`], nor after a failure.
#[derive(Default)]
pub struct Journal {
    path: PathBuf,
    writer: Option<Writer>,
}

struct Writer {
    file: File,
    length: u64,
    checksum: crc32fast::Hasher,
    /// `None` until the first commit, which replaces the previous file.
    compact_at: Option<u64>,
}

impl Journal {
    pub fn new(path: PathBuf) -> Self {
        Self { path, writer: None }
    }

    /// The last committed version of each object. `None` if the file is missing or damaged.
    pub fn read(&self) -> Option<Vec<Object>> {
        let warn = |error: &io::Error| {
            if error.kind() != ErrorKind::NotFound {
                tracing::warn!(file = %self.path.display(), %error, "failed to read the saved view; waiting for a server");
            }
        };
        read(&self.path).inspect_err(warn).ok()
    }

    pub fn is_open(&self) -> bool {
        self.writer.is_some()
    }

    /// Starts an empty journal. The previous one stays until the next commit.
    pub fn begin(&mut self) {
        let mut options = File::options();
        options.write(true).create(true).truncate(true).mode(0o600);
        match options.open(self.draft()) {
            Ok(file) => {
                self.writer = Some(Writer {
                    file,
                    length: 0,
                    checksum: crc32fast::Hasher::new(),
                    compact_at: None,
                })
            }
            Err(error) => self.give_up(&error),
        }
    }

    /// An object without JSON is removed.
    pub fn append(&mut self, objects: &[Object]) {
        let Some(writer) = &mut self.writer else {
            return;
        };
        for object in objects {
            let record = object.encode_length_delimited_to_vec();
            if let Err(error) = writer
                .file
                .write_all_at(&record, HEADER_BYTES + writer.length)
            {
                return self.give_up(&error);
            }
            writer.length += record.len() as u64;
            writer.checksum.update(&record);
        }
    }

    pub fn commit(&mut self) {
        if let Err(error) = self.try_commit() {
            self.give_up(&error);
        }
    }

    pub fn replace(&mut self, objects: &[Object]) {
        self.begin();
        self.append(objects);
        self.commit();
    }

    fn try_commit(&mut self) -> io::Result<()> {
        let draft = self.draft();
        let Some(writer) = &mut self.writer else {
            return Ok(());
        };
        let checksum = writer.checksum.clone().finalize();
        let header = [
            TYPE_LINE,
            &writer.length.to_be_bytes(),
            &checksum.to_be_bytes(),
        ];
        writer.file.write_all_at(&header.concat(), 0)?;
        match writer.compact_at {
            None => {
                writer.compact_at = Some(2 * writer.length + SLACK_BYTES);
                fs::rename(draft, &self.path)?;
            }
            Some(limit) if writer.length > limit => self.replace(&read(&self.path)?),
            Some(_) => {}
        }
        Ok(())
    }

    fn give_up(&mut self, error: &io::Error) {
        tracing::warn!(file = %self.path.display(), %error, "failed to save the view; until the next session, a restart of the agent needs a server");
        self.writer = None;
        // Either may not exist.
        let _ = fs::remove_file(&self.path);
        let _ = fs::remove_file(self.draft());
    }

    fn draft(&self) -> PathBuf {
        self.path.with_extension("new")
    }
}

fn read(path: &Path) -> io::Result<Vec<Object>> {
    let damaged = || io::Error::new(ErrorKind::InvalidData, "the file is damaged");
    let content = fs::read(path)?;
    let mut rest = content.strip_prefix(TYPE_LINE).ok_or_else(damaged)?;
    let length = usize::try_from(rest.try_get_u64()?).unwrap_or(usize::MAX);
    let checksum = rest.try_get_u32()?;
    let committed = rest
        .get(..length)
        .filter(|records| crc32fast::hash(records) == checksum);
    let mut records = committed.ok_or_else(damaged)?;
    let mut objects = BTreeMap::new();
    while !records.is_empty() {
        let object = Object::decode_length_delimited(&mut records)?;
        let key = [&object.resource, &object.namespace, &object.name].map(String::clone);
        objects.insert(key, object);
    }
    Ok(objects
        .into_values()
        .filter(|object| object.json.is_some())
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(name: &str, json: Option<&str>) -> Object {
        Object {
            name: name.into(),
            json: json.map(Into::into),
            ..Object::default()
        }
    }

    #[test]
    fn only_commits_count_and_the_file_stays_small() {
        let dir = tempfile::tempdir().unwrap();
        let mut journal = Journal::new(dir.path().join("view"));
        journal.replace(&[object("gone", Some("1")), object("kept", Some("1"))]);
        for _ in 0..100 {
            journal.append(&[object("large", Some(&"x".repeat(100_000)))]);
            journal.commit();
        }
        assert!(fs::metadata(&journal.path).unwrap().len() < 2 * SLACK_BYTES);
        journal.append(&[object("gone", None), object("large", None)]);
        journal.commit();
        journal.append(&[object("kept", Some("half of a change"))]);
        journal.begin();
        journal.append(&[object("new", Some("1"))]);
        assert_eq!(journal.read().unwrap(), [object("kept", Some("1"))]);
        journal.commit();
        assert_eq!(journal.read().unwrap(), [object("new", Some("1"))]);
    }

    #[test]
    fn a_damaged_or_outdated_file_is_never_used() {
        let dir = tempfile::tempdir().unwrap();
        let mut journal = Journal::new(dir.path().join("view"));
        journal.replace(&[object("a", Some("1")), object("a", Some("2"))]);
        let whole = fs::read(&journal.path).unwrap();
        for at in 0..whole.len() {
            let mut flipped = whole.clone();
            flipped[at] ^= 1;
            for damaged in [&flipped, &whole[..at]] {
                fs::write(&journal.path, damaged).unwrap();
                assert_eq!(journal.read(), None, "{at}");
            }
        }
        fs::write(&journal.path, whole).unwrap();
        std::os::unix::fs::symlink("/dev/full", journal.draft()).unwrap();
        journal.replace(&[object("a", Some("3"))]);
        assert_eq!(journal.read(), None);
    }
}
