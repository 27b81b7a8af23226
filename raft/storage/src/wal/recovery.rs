//! Scans a segment's content at start-up, and tells a torn write from corruption.

use seams::Operation;

use super::record::{Header, SECTOR, Stamps, Within, Written};

/// The content of a segment file.
pub(super) struct Records<'a> {
    pub(super) content: &'a [u8],
    pub(super) stamps: &'a Stamps,
}

impl<'a> Records<'a> {
    /// The sector at `at`, unless the file ends within it.
    fn sector(&self, at: usize) -> Option<&'a [u8]> {
        self.content.get(at..at + SECTOR)
    }

    fn written(&self, at: usize) -> Written {
        self.sector(at)
            .map_or(Written::No, |sector| self.stamps.read(sector))
    }

    /// Calls `each` for every complete record, and returns the offset after the last. The error is the offset of the corruption.
    pub(super) fn whole(
        &self,
        sequence: &mut Option<u64>,
        mut each: impl FnMut(usize, Vec<(Operation, Within)>),
    ) -> Result<usize, usize> {
        let mut at = 0;
        loop {
            match self.written(at) {
                Written::First => {}
                Written::No => return Ok(at),
                Written::Rest | Written::Damaged => return Err(at),
            }
            let header = self.sector(at).and_then(Header::of).ok_or(at)?;
            if sequence.is_some_and(|expected| expected != header.sequence) {
                return Err(at);
            }
            let end = at + header.len();
            let record = self.content.get(at..end);
            let Some(operations) = record.and_then(|record| header.operations(record)) else {
                let sectors = (at..end).step_by(SECTOR).skip(1);
                let torn = sectors
                    .into_iter()
                    .any(|at| self.written(at) == Written::No);
                return if torn { Ok(at) } else { Err(at) };
            };
            each(at, operations);
            *sequence = Some(header.sequence + 1);
            at = end;
        }
    }

    /// The offsets of the written sectors after `end`, which a torn write left. Fails with an offset if a sector is corrupt, or if a later
    /// record proves that the record with sequence `missing` was synced.
    pub(super) fn torn(&self, end: usize, missing: u64) -> Result<Vec<usize>, usize> {
        let mut torn = Vec::new();
        for at in (end..self.content.len()).step_by(SECTOR) {
            match self.written(at) {
                Written::No => continue,
                Written::Damaged => return Err(at),
                Written::Rest => {}
                Written::First => match self.sector(at).and_then(Header::of) {
                    None => return Err(at),
                    Some(header) if header.durable > missing => return Err(end),
                    Some(_) => {}
                },
            }
            torn.push(at);
        }
        Ok(torn)
    }
}
