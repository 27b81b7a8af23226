//! The trailer of a small file: a CRC32C of the content, and a marker. Files of earlier releases have no trailer.

use std::path::Path;

use seams::DiskError;

/// The marker at the end of a small file, after the checksum.
pub(super) const MARKER: [u8; 4] = *b"\nsum";

pub(super) fn sum(content: &[u8]) -> [u8; 4] {
    let sum = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, content);
    (sum as u32).to_le_bytes()
}

/// Verifies and strips the trailer. If either the checksum or the marker matches, the file has a trailer, and both must match.
pub(super) fn strip_trailer(path: &Path, mut bytes: Vec<u8>) -> Result<Vec<u8>, DiskError> {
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
