//! Scans a segment's content at start-up, and tells a torn write from corruption.

use seams::Operation;

use super::record::{Extent, Header, SECTOR, SectorState, Stamps};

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

    fn sector_state(&self, at: usize) -> SectorState {
        self.sector(at)
            .map_or(SectorState::Unwritten, |sector| self.stamps.read(sector))
    }

    /// Calls `each` for every complete record, and returns the offset after the last. The error is the offset of the corruption.
    pub(super) fn replay(
        &self,
        sequence: &mut Option<u64>,
        mut each: impl FnMut(usize, Vec<(Operation, Extent)>),
    ) -> Result<usize, usize> {
        let mut at = 0;
        loop {
            match self.sector_state(at) {
                SectorState::First => {}
                SectorState::Unwritten => return Ok(at),
                SectorState::Continuation | SectorState::Corrupt => return Err(at),
            }
            let header = self.sector(at).and_then(Header::parse).ok_or(at)?;
            if sequence.is_some_and(|expected| expected != header.sequence) {
                return Err(at);
            }
            let end = at + header.len();
            let record = self.content.get(at..end);
            let Some(operations) = record.and_then(|record| header.operations(record)) else {
                let sectors = (at..end).step_by(SECTOR).skip(1);
                let torn = sectors
                    .into_iter()
                    .any(|at| self.sector_state(at) == SectorState::Unwritten);
                return if torn { Ok(at) } else { Err(at) };
            };
            *sequence = Some(header.sequence.checked_add(1).ok_or(at)?);
            each(at, operations);
            at = end;
        }
    }

    /// The offsets of the written sectors after `end`, which a torn write left. Fails with an offset if a sector is corrupt, or if a later
    /// record proves that the record with sequence `missing` was synced.
    pub(super) fn torn_sectors(&self, end: usize, missing: u64) -> Result<Vec<usize>, usize> {
        let mut torn = Vec::new();
        for at in (end..self.content.len()).step_by(SECTOR) {
            match self.sector_state(at) {
                SectorState::Unwritten => continue,
                SectorState::Corrupt => return Err(at),
                SectorState::Continuation => {}
                SectorState::First => match self.sector(at).and_then(Header::parse) {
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
