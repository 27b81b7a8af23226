//! The write-ahead log: recovery of a damaged segment fails or gives a prefix of what was written, and any record with valid checksums
//! is refused or locates its values correctly.

#[allow(dead_code, reason = "no segment file is written here")]
#[path = "../../../raft/storage/src/wal/record.rs"]
mod record;
#[path = "../../../raft/storage/src/wal/recovery.rs"]
mod recovery;

use record::{Header, RecordBuffer, SECTOR, Stamps, checksum};
use recovery::Records;
use seams::{Batch, Operation};

pub fn check(input: &[u8]) {
    let stamps = Stamps::new(2);
    damaged_segment(&stamps, input);
    valid_checksums(&stamps, input);
}

/// The input is the sizes of four records, and then four bytes for each damage.
fn damaged_segment(stamps: &Stamps, input: &[u8]) {
    let Some((sizes, damages)) = input.split_first_chunk::<4>() else {
        return;
    };
    let (mut content, mut written) = (Vec::new(), Vec::new());
    for (sequence, size) in (1..).zip(*sizes) {
        let mut batch = Batch::new();
        batch.put(vec![size], vec![size; usize::from(size) * 7]);
        content.extend_from_slice(
            RecordBuffer::default()
                .encode(stamps, sequence, sequence, &batch)
                .0,
        );
        written.extend_from_slice(batch.operations());
    }
    let intact = content.clone();
    for [kind, sector, offset, byte] in damages.as_chunks::<4>().0 {
        let start = |sector: u8| usize::from(sector) * SECTOR % intact.len();
        let at = start(*sector);
        match kind % 3 {
            0 => content[at + usize::from(*offset)] ^= byte,
            1 => content[at..at + SECTOR].fill(0),
            _ => content.copy_within(start(*offset)..start(*offset) + SECTOR, at),
        }
    }
    match recover(stamps, &content, Some(1)) {
        recovered if content == intact => assert_eq!(recovered, Ok(written)),
        Ok(recovered) => assert!(written.starts_with(&recovered)),
        Err(at) => assert!(at < content.len()),
    }
}

/// The input is a record after its stamp. The offsets are those in the format that `record` describes.
fn valid_checksums(stamps: &Stamps, input: &[u8]) {
    let mut content = RecordBuffer::default()
        .encode(stamps, 1, 1, &Batch::new())
        .0[..8]
        .to_vec();
    content.extend_from_slice(input);
    content.resize(content.len().next_multiple_of(SECTOR), 0);
    let body = checksum(&[&content[36..]]);
    content[28..32].copy_from_slice(&body.to_le_bytes());
    let header = checksum(&[&content[..32]]);
    content[32..36].copy_from_slice(&header.to_le_bytes());
    assert!(Header::parse(&content).is_some());
    let _ = recover(stamps, &content, None);
}

fn recover(
    stamps: &Stamps,
    content: &[u8],
    mut sequence: Option<u64>,
) -> Result<Vec<Operation>, usize> {
    let (records, mut recovered) = (Records { content, stamps }, Vec::new());
    let end = records.replay(&mut sequence, |at, operations| {
        for (operation, extent) in operations {
            if let Operation::Put { value, .. } = &operation {
                let stored = content[at..].get(extent.range()).unwrap_or_default();
                assert_eq!(extent.strip(stored), *value);
            }
            recovered.push(operation);
        }
    })?;
    records.torn_sectors(end, sequence.unwrap_or(1))?;
    Ok(recovered)
}
