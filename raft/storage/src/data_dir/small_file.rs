//! A small file of the data directory. It ends with a trailer: a CRC32C of the content, and a marker. Files of earlier releases have none.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use seams::DiskError;

/// The marker at the end of a small file, after the checksum.
const MARKER: [u8; 4] = *b"\nsum";

/// Reads and verifies a small file. It needs no lock of the directory, because files are replaced atomically.
pub fn read(path: &Path) -> Result<Option<Vec<u8>>, DiskError> {
    match fs::read(path) {
        Ok(bytes) => strip_trailer(path, bytes).map(Some),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(DiskError::io(format!("reading {}", path.display()), error)),
    }
}

/// Replaces a small file atomically and durably.
pub fn write(path: &Path, content: &[u8]) -> Result<(), DiskError> {
    let with_trailer = [content, &sum(content), &MARKER].concat();
    atomic_file::write(path, &with_trailer, atomic_file::DEFAULT_MODE)
        .map_err(|error| DiskError::io(format!("writing {}", path.display()), error))
}

fn sum(content: &[u8]) -> [u8; 4] {
    let sum = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, content);
    (sum as u32).to_le_bytes()
}

/// Verifies and strips the trailer. If either the checksum or the marker matches, the file has a trailer, and both must match.
fn strip_trailer(path: &Path, mut bytes: Vec<u8>) -> Result<Vec<u8>, DiskError> {
    let Some((content, [sum_0, sum_1, sum_2, sum_3, marker @ ..])) = bytes.split_last_chunk::<8>()
    else {
        return Ok(bytes);
    };
    let checksum_matches = sum(content) == [*sum_0, *sum_1, *sum_2, *sum_3];
    match (checksum_matches, *marker == MARKER) {
        (true, true) => {
            bytes.truncate(content.len());
            Ok(bytes)
        }
        (false, false) => Ok(bytes),
        (true, false) | (false, true) => Err(DiskError::corrupt(
            format!("reading {}", path.display()),
            "checksum mismatch",
        )),
    }
}
