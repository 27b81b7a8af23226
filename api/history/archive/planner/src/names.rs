//! The names of event files.

use std::fmt;

/// `<first>`, or `<first>-<last>-<bytes>` for a merged file, or where a damaged file has the short name. Both sort by the first revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentName {
    pub first: u64,
    pub merged: Option<Merged>,
}

/// What a merged file's name adds, so that merges can be planned without reading files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Merged {
    pub last: u64,
    /// Before compression.
    pub bytes: u64,
}

impl SegmentName {
    pub fn of_first(first: u64) -> Self {
        Self {
            first,
            merged: None,
        }
    }

    /// The last revision that the name tells of.
    pub fn reaches(&self) -> u64 {
        self.merged.map_or(self.first, |merged| merged.last)
    }

    pub fn parse(name: &str) -> Option<Self> {
        let mut numbers = name.split('-').map(|number| number.parse().ok());
        let first = numbers.next()??;
        let merged = match (numbers.next(), numbers.next(), numbers.next()) {
            (None, None, None) => None,
            (Some(last), Some(bytes), None) => Some(Merged {
                last: last?,
                bytes: bytes?,
            }),
            _ => return None,
        };
        Some(Self { first, merged })
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}", self.first)?;
        match self.merged {
            Some(Merged { last, bytes }) => write!(f, "-{last:020}-{bytes}"),
            None => Ok(()),
        }
    }
}
