//! Reads an audit log across rotations and restarts. A file is known by its first bytes, which also outlast a copy and compression.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use eventstore::{Digest, Time};
use serde::{Deserialize, Serialize};

use super::forms::Documents;
use crate::mirror::message::now;

const HEAD_BYTES: usize = 1 << 10;
/// How much is read of a file without a cursor.
const BACKLOG_BYTES: u64 = 64 << 20;
/// The newest that are searched.
const MAX_ROTATED: usize = 100;

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Cursor {
    /// The length and the digest of the file's first bytes.
    head: Option<(usize, String)>,
    offset: u64,
    /// When the end of the log was last reached.
    read_at: Time,
    /// No record has been missed since then.
    pub complete_since: Time,
}

pub struct Tail {
    path: PathBuf,
    /// The one that is being read, and the newer ones. Never empty.
    files: VecDeque<File>,
    reader: Box<dyn BufRead + Send>,
    documents: Documents,
    pub cursor: Cursor,
}

impl Tail {
    pub fn open(path: &Path, cursor: Option<Cursor>) -> io::Result<Self> {
        let current = File::open(path)?;
        let (mut files, is_resumed) = (VecDeque::new(), cursor.is_some());
        let mut cursor = cursor.unwrap_or(Cursor {
            complete_since: now(),
            ..Cursor::default()
        });
        if is_resumed {
            files = rotated(path)?;
        } else {
            cursor.offset = current.metadata()?.len().saturating_sub(BACKLOG_BYTES);
        }
        files.push_back(current);
        if let Some(known) = files.iter().rposition(|it| is_at(it, &cursor)) {
            files.drain(..known);
        } else if is_resumed {
            while files.len() > 1 && files[0].metadata()?.mtime() < cursor.read_at.s() {
                files.pop_front();
            }
            if cursor.head.take().is_some() {
                cursor.complete_since = now();
            }
            cursor.offset = 0;
        }
        let mut reader = reader(&files[0], cursor.offset)?;
        if !is_resumed && cursor.offset > 0 {
            cursor.offset += reader.skip_until(b'\n')? as u64;
        }
        Ok(Self {
            path: path.to_owned(),
            files,
            reader,
            documents: Documents::default(),
            cursor,
        })
    }

    /// Finds its place again if the file was truncated or overwritten.
    pub fn check(&mut self) -> io::Result<()> {
        if self.cursor.head.is_some() && !is_at(&self.files[0], &self.cursor) {
            *self = Self::open(&self.path, Some(self.cursor.clone()))?;
        }
        Ok(())
    }

    /// None at the end of the log.
    pub fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        loop {
            let document = match self.documents.next(&mut self.reader) {
                // A rotated file may be damaged, or still being compressed.
                Err(_) if self.files.len() > 1 => {
                    self.cursor.complete_since = now();
                    None
                }
                document => document?,
            };
            if let Some(document) = document {
                self.cursor.offset += document.len() as u64;
                if self.cursor.head.as_ref().is_none_or(|it| it.0 < HEAD_BYTES) {
                    self.cursor.head = head(&self.files[0], HEAD_BYTES);
                }
                return Ok(Some(document));
            }
            if self.files.len() > 1 {
                self.files.pop_front();
                if std::mem::take(&mut self.documents).is_unfinished() {
                    self.cursor.complete_since = now();
                }
                (self.reader, self.cursor.head, self.cursor.offset) =
                    (reader(&self.files[0], 0)?, None, 0);
            } else if self.path.metadata()?.ino() != self.files[0].metadata()?.ino() {
                *self = Self::open(&self.path, Some(self.cursor.clone()))?;
            } else {
                self.cursor.read_at = now();
                return Ok(None);
            }
        }
    }
}

/// As kube-apiserver and logrotate name them, oldest first: `audit-TIME.log` or `audit.log.1`, also with `.gz`.
fn rotated(path: &Path) -> io::Result<VecDeque<File>> {
    let [name, stem] =
        [path.file_name(), path.file_stem()].map(|it| it.unwrap_or_default().to_string_lossy());
    let prefixes = [format!("{stem}-20"), format!("{name}."), format!("{name}-")];
    let entries = std::fs::read_dir(path.with_file_name("."))?
        .flatten()
        .filter(|it| {
            prefixes
                .iter()
                .any(|prefix| it.file_name().to_string_lossy().starts_with(prefix))
        });
    let mut found = Vec::from_iter(
        entries.filter_map(|it| Some((it.metadata().ok()?.modified().ok()?, it.path()))),
    );
    found.sort();
    found
        .iter()
        .skip(found.len().saturating_sub(MAX_ROTATED))
        .map(|(_, path)| File::open(path))
        .collect()
}

fn is_compressed(file: &File) -> bool {
    let mut magic = [0; 2];
    file.read_exact_at(&mut magic, 0).is_ok() && magic == [0x1f, 0x8b]
}

fn reader(file: &File, offset: u64) -> io::Result<Box<dyn BufRead + Send>> {
    let mut file = file.try_clone()?;
    if !is_compressed(&file) {
        file.seek(SeekFrom::Start(offset))?;
        return Ok(Box::new(BufReader::new(file)));
    }
    let mut plain = flate2::read::MultiGzDecoder::new(file);
    io::copy(&mut plain.by_ref().take(offset), &mut io::sink())?;
    Ok(Box::new(BufReader::new(plain)))
}

/// It does not move the file's position.
fn head(file: &File, length: usize) -> Option<(usize, String)> {
    let (mut stored, mut plain) = ([0; 4 * HEAD_BYTES], Vec::new());
    let read = file.read_at(&mut stored, 0).ok()?;
    let content: Box<dyn Read> = if is_compressed(file) {
        Box::new(flate2::read::MultiGzDecoder::new(&stored[..read]))
    } else {
        Box::new(&stored[..read])
    };
    content.take(length as u64).read_to_end(&mut plain).ok()?;
    Some((plain.len(), Digest::of(&[&plain]).to_string()))
}

fn is_at(file: &File, cursor: &Cursor) -> bool {
    cursor
        .head
        .as_ref()
        .is_some_and(|it| head(file, it.0) == cursor.head)
        && (is_compressed(file) || file.metadata().is_ok_and(|it| it.len() >= cursor.offset))
}

#[cfg(test)]
mod tests {
    use std::fs::{rename, write};
    use std::io::Write;

    use super::*;

    /// The new lines, and whether none can have been missed.
    fn poll(tail: &mut Tail) -> (String, bool) {
        tail.check().unwrap();
        let lines = Vec::from_iter(std::iter::from_fn(|| tail.next().unwrap())).concat();
        (
            String::from_utf8(lines).unwrap(),
            std::mem::take(&mut tail.cursor.complete_since) == Time::default(),
        )
    }

    #[test]
    fn no_line_is_lost_to_a_partial_write_a_rotation_or_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let (path, beside) = (folder.path().join("audit.log"), |name| {
            folder.path().join(name)
        });
        let mut file = File::create(&path).unwrap();
        let mut tail = Tail::open(&path, None).unwrap();
        file.write_all(b"one\ntw").unwrap();
        assert_eq!(poll(&mut tail), ("one\n".into(), false));
        file.write_all(b"o\n").unwrap();
        rename(&path, beside("audit-2026-01.log")).unwrap();
        write(&path, "three\n").unwrap();
        assert_eq!(poll(&mut tail), ("two\nthree\n".into(), true));

        flate2::write::GzEncoder::new(
            File::create(beside("audit-2026-02.log.gz")).unwrap(),
            Default::default(),
        )
        .write_all(b"three\nfour\n")
        .unwrap();
        write(beside("audit-2026-03.log"), "five\n").unwrap();
        write(&path, "six\n").unwrap();
        let mut tail = Tail::open(&path, Some(tail.cursor)).unwrap();
        assert_eq!(poll(&mut tail), ("four\nfive\nsix\n".into(), true));

        write(&path, "overwritten\n").unwrap();
        assert!(
            matches!(poll(&mut tail), (lines, false) if lines.ends_with("\noverwritten\n") || lines == "overwritten\n")
        );
    }
}
