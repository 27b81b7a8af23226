//! Backup files: any content under a valid checksum is refused or loaded, without a panic.
//!
//! The input is a file without its type line, compression and checksum: a header and items, each after its length.

use eventstore::{Beginning, Position, decode};
use eventstore_disk::StoreConfig;
use eventstore_disk::backup::{Base, BaseHead, LoadError, Loader, Omissions, Segment, SegmentHead};
use fakes::{SimDisks, SimRng};
use flate2::Compression;
use flate2::read::GzEncoder;
use sha2::{Digest, Sha256};
use std::io::Read;

pub fn check(input: &[u8]) {
    let mut items = input;
    if next_part(&mut items).is_none() {
        return;
    }
    let head = &input[..input.len() - items.len()];
    let mut gzip = Vec::new();
    GzEncoder::new(items, Compression::none())
        .read_to_end(&mut gzip)
        .expect("a slice is readable");
    let zstd = zstd::bulk::compress(items, 1).expect("any bytes can be compressed");
    for (format, compressed) in [(1, gzip), (2, zstd)] {
        let file = |kind: &str| {
            let content = [
                format!("reckon {kind} {format}\n").as_bytes(),
                head,
                &compressed,
            ]
            .concat();
            [&content[..], &Sha256::digest(&content)].concat()
        };
        if let Ok(base) = Base::read(&file("base")) {
            let _ = load(base, None);
        }
        let file = file("events");
        let Ok(head) = Segment::read_head(&file) else {
            continue;
        };
        // Also loaded if the header's digest is wrong, as it is after any change of an event.
        let mut rest = items;
        let events = std::iter::from_fn(|| decode(next_part(&mut rest)?).ok()).collect();
        let segment = Segment { head, events };
        assert!(Segment::read(&file).ok().is_none_or(|read| read == segment));
        let _ = load(empty_base_before(&segment.head), Some(segment));
    }
}

fn next_part<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = input.split_first_chunk()?;
    let (part, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    *input = rest;
    Some(part)
}

fn load(base: Base, segment: Option<Segment>) -> Result<(), LoadError> {
    let directory = SimDisks::new(SimRng::new(0, 0)).directory();
    let mut loader = Loader::new(&*directory, "state", &StoreConfig::default(), [])?;
    loader.base(base)?;
    if let Some(segment) = segment {
        loader.segment(segment)?;
    }
    loader.finish().map(drop)
}

fn empty_base_before(segment: &SegmentHead) -> Base {
    let beginning = Beginning {
        cluster: segment.cluster,
        level: segment.level,
        revision: segment.first.saturating_sub(1),
        digest: segment.before,
        position: Position::default(),
        clock: Default::default(),
    };
    let head = BaseHead {
        beginning,
        event: Default::default(),
        page: 0,
        next: None,
        objects: 0,
        without: Vec::new(),
        omissions: Omissions::default(),
        settings: Default::default(),
    };
    Base {
        head,
        objects: Vec::new(),
    }
}
