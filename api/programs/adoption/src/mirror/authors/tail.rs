//! Reads an audit log across rotations and restarts. A file is known by its first bytes, which also outlast a copy and compression,
//! and by the bytes before the cursor, which differ in an export that was made again.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use eventstore::{Digest, Time};
use serde::{Deserialize, Serialize};

use super::forms::{Documents, MAX_DOCUMENT_BYTES};
use crate::mirror::message::now;

const HEAD_BYTES: usize = 1 << 10;
const END_BYTES: usize = 256;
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
    /// The length and the digest of the last bytes before `offset`.
    end: Option<(usize, String)>,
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
    /// The length and the change time of the newest file, when it was opened.
    opened: (u64, i64, i64),
    pub cursor: Cursor,
}

impl Tail {
    pub fn open(path: &Path, cursor: Option<Cursor>) -> io::Result<Self> {
        let current = File::open(path)?;
        let opened = version(&current)?;
        let (mut files, is_resumed) = (VecDeque::new(), cursor.is_some());
        let mut cursor = cursor.unwrap_or(Cursor {
            complete_since: now(),
            ..Cursor::default()
        });
        if is_resumed {
            files = rotated(path)?;
        } else if is_plain(&current) {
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
            cursor.end = None;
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
            opened,
            cursor,
        })
    }

    /// Finds its place again if the file was truncated or overwritten.
    pub fn check(&mut self) -> io::Result<()> {
        let file = &self.files[0];
        let is_lost = if is_plain(file) {
            self.cursor.head.is_some() && !is_at(file, &self.cursor)
        } else {
            self.files.len() == 1 && version(file)? != self.opened
        };
        if is_lost {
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
                self.cursor.end = Some(mark(&document[document.len().saturating_sub(END_BYTES)..]));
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
                self.cursor.end = None;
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

fn has_byte_order_mark(file: &File) -> bool {
    let mut magic = [0; 2];
    file.read_exact_at(&mut magic, 0).is_ok()
        && matches!(magic, [0xff, 0xfe] | [0xfe, 0xff] | [0xef, 0xbb])
}

/// Whether the cursor's offsets are the file's own.
fn is_plain(file: &File) -> bool {
    !is_compressed(file) && !has_byte_order_mark(file)
}

fn version(file: &File) -> io::Result<(u64, i64, i64)> {
    let metadata = file.metadata()?;
    Ok((metadata.len(), metadata.mtime(), metadata.mtime_nsec()))
}

fn reader(file: &File, offset: u64) -> io::Result<Box<dyn BufRead + Send>> {
    let mut file = file.try_clone()?;
    if is_plain(&file) {
        file.seek(SeekFrom::Start(offset))?;
        return Ok(Box::new(BufReader::new(file)));
    }
    file.rewind()?;
    let mut plain: Box<dyn Read + Send> = if is_compressed(&file) {
        Box::new(flate2::read::MultiGzDecoder::new(file))
    } else {
        // PowerShell writes UTF-16.
        let mut bytes = Vec::new();
        file.take(2 * MAX_DOCUMENT_BYTES as u64)
            .read_to_end(&mut bytes)?;
        let text = encoding::yaml::decode_text(&bytes).map_err(io::Error::other)?;
        Box::new(io::Cursor::new(text.into_owned()))
    };
    io::copy(&mut plain.by_ref().take(offset), &mut io::sink())?;
    Ok(Box::new(BufReader::new(plain)))
}

fn mark(bytes: &[u8]) -> (usize, String) {
    (bytes.len(), Digest::of(&[bytes]).to_string())
}

/// Unless the file is plain, this moves its position.
fn bytes_before(file: &File, offset: u64, length: usize) -> io::Result<Vec<u8>> {
    let start = offset.saturating_sub(length as u64);
    let mut bytes = vec![0; length];
    if is_plain(file) {
        file.read_exact_at(&mut bytes, start)?
    } else {
        reader(file, start)?.read_exact(&mut bytes)?
    }
    Ok(bytes)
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
    Some(mark(&plain))
}

fn is_at(file: &File, cursor: &Cursor) -> bool {
    cursor
        .head
        .as_ref()
        .is_some_and(|it| head(file, it.0) == cursor.head)
        && match &cursor.end {
            // A rotated file that is still being compressed cannot be read that far.
            Some(end) => bytes_before(file, cursor.offset, end.0)
                .map_or(is_compressed(file), |bytes| mark(&bytes) == *end),
            None => !is_plain(file) || file.metadata().is_ok_and(|it| it.len() >= cursor.offset),
        }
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
    fn an_export_that_is_made_again_is_read_from_its_start() {
        let export = |count: usize| {
            let events = vec!["x".repeat(2 * HEAD_BYTES); count];
            format!("{:#}\n", serde_json::json!({"events": events}))
        };
        let utf16 = |text: &str| {
            let units = [0xfeff].into_iter().chain(text.encode_utf16());
            Vec::from_iter(units.flat_map(u16::to_le_bytes))
        };
        let gzip = |text: &str| {
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), Default::default());
            encoder.write_all(text.as_bytes()).unwrap();
            encoder.finish().unwrap()
        };
        let plain = |text: &str| Vec::from(text);
        for encode in [plain, utf16, gzip] {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("export.json");
            write(&path, encode(&export(1))).unwrap();
            let mut tail = Tail::open(&path, None).unwrap();
            assert_eq!(poll(&mut tail).0, export(1));

            write(folder.path().join("new"), encode(&export(2))).unwrap();
            rename(folder.path().join("new"), &path).unwrap();
            assert_eq!(poll(&mut tail).0, export(2));
            write(&path, encode(&export(3))).unwrap();
            assert_eq!(poll(&mut tail).0, export(3));
            assert_eq!(poll(&mut tail).0, "");
        }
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
