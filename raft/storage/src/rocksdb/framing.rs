//! Checks the record framing of RocksDB's MANIFEST, which has the format of its write-ahead log, before RocksDB opens it.
//!
//! RocksDB takes some corruption (a length past the end of the file, the record type of a recycled log) for the end of the log, and silently
//! drops what was synced after it. Check this file at each upgrade of RocksDB.
//! Format: github.com/facebook/rocksdb/wiki/Write-Ahead-Log-File-Format.

use std::fs;
use std::io;
use std::path::Path;

use crc_fast::{CrcAlgorithm, Digest};

const BLOCK: usize = 32 << 10;
const HEADER: usize = 7;
/// The record types full, first, middle and last, which are all that RocksDB writes with these options.
const KINDS: std::ops::RangeInclusive<u8> = 1..=4;

/// Describes any corruption that RocksDB would miss, with the file's name.
pub(super) fn find_corruption(database: &Path) -> io::Result<Option<String>> {
    let files = match fs::read_dir(database) {
        Ok(files) => files,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    if let Some(corruption) = check_current(database)? {
        return Ok(Some(corruption));
    }
    for file in files {
        let path = file?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with("MANIFEST-")
            && let Some(at) = corrupt_offset(&fs::read(&path)?)
        {
            return Ok(Some(format!(
                "{}: the record at byte {at} is damaged",
                path.display()
            )));
        }
    }
    Ok(None)
}

/// Checks CURRENT, which names the MANIFEST and has no checksum. Without it RocksDB would create a new database and treat the existing
/// files as obsolete.
fn check_current(database: &Path) -> io::Result<Option<String>> {
    let path = database.join("CURRENT");
    let text = match fs::read(&path) {
        Ok(content) => String::from_utf8(content).unwrap_or_default(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let has_tables = fs::read_dir(database)?.flatten().any(|file| {
                let path = file.path();
                path.extension().is_some_and(|kind| kind == "sst")
            });
            return Ok(has_tables.then(|| format!("{} is missing", path.display())));
        }
        Err(error) => return Err(error),
    };
    let named = text.strip_suffix('\n');
    let named = named.filter(|name| name.starts_with("MANIFEST-"));
    let exists = named.is_some_and(|name| database.join(name).is_file());
    Ok((!exists).then(|| format!("{} does not name an existing MANIFEST", path.display())))
}

/// The offset of the first record that is neither complete nor torn.
fn corrupt_offset(content: &[u8]) -> Option<usize> {
    let mut at = 0;
    while let Some(header) = header_at(content, at) {
        let left = BLOCK - at % BLOCK;
        if left < HEADER {
            at += left;
            continue;
        }
        let end = at + HEADER + header.len;
        if header == Header::default() {
            // Preallocated space that was never written.
            return None;
        }
        if !KINDS.contains(&header.kind) {
            return Some(at);
        }
        if end > content.len() {
            let torn = !has_corrupt_length(content, at);
            return (!torn).then_some(at);
        }
        if HEADER + header.len > left {
            return Some(at);
        }
        at = end;
    }
    None
}

/// Whether a record that extends past the end of the file has a corrupt length, rather than being torn: its checksum matches at another
/// length, or valid records follow.
fn has_corrupt_length(content: &[u8], at: usize) -> bool {
    let Some(header) = header_at(content, at) else {
        return false;
    };
    let mut sum = header.start_checksum();
    let whole = content[at + HEADER..].iter().any(|byte| {
        sum.update(&[*byte]);
        header.matches(&sum)
    });
    // Tries every offset, because the next record's is unknown.
    whole
        || (at + 1..content.len()).any(|next| {
            header_at(content, next).is_some_and(|header| {
                let body = next + HEADER..next + HEADER + header.len;
                let body = content.get(body);
                header.len > 0 && body.is_some_and(|body| header.verifies(body))
            })
        })
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Header {
    checksum: u32,
    len: usize,
    kind: u8,
}

impl Header {
    /// Starts the checksum, which covers the record type and the body.
    fn start_checksum(&self) -> Digest {
        let mut sum = Digest::new(CrcAlgorithm::Crc32Iscsi);
        sum.update(&[self.kind]);
        sum
    }

    fn matches(&self, sum: &Digest) -> bool {
        mask(sum.finalize() as u32) == self.checksum
    }

    fn verifies(&self, body: &[u8]) -> bool {
        let mut sum = self.start_checksum();
        sum.update(body);
        KINDS.contains(&self.kind) && self.matches(&sum)
    }
}

/// RocksDB stores a CRC in this form.
fn mask(crc: u32) -> u32 {
    crc.rotate_right(15).wrapping_add(0xa282_ead8)
}

fn header_at(content: &[u8], at: usize) -> Option<Header> {
    let bytes = content.get(at..at + HEADER)?;
    Some(Header {
        checksum: u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]),
        len: usize::from(u16::from_le_bytes([bytes[4], bytes[5]])),
        kind: bytes[6],
    })
}
