//! The parts of an archive that cannot be restored: unusable files, and gaps that were never archived.

use super::{Chain, SegmentName, StoredFile};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Files that can't be used as they should: one that is damaged, or several in a row whose predecessor is missing.
#[derive(Clone, Debug)]
pub struct Defect {
    pub files: Vec<StoredFile>,
    /// How far they reach, as far as can be known.
    pub last: u64,
    pub why: String,
    /// The file itself is not what was written there.
    pub damaged: bool,
}

impl Defect {
    /// Whether it is a damaged segment whose revisions, as far as can be known, are all in that chain.
    pub(super) fn is_needless(&self, chain: &Chain) -> bool {
        let name = self.files.first().and_then(|file| file.name.filename());
        let name = name.and_then(SegmentName::parse);
        self.damaged
            && name.is_some_and(|name| {
                chain.first() <= name.first && name.reaches().max(self.last) <= chain.last()
            })
    }
}

impl fmt::Display for Defect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [first, rest @ ..] = &self.files[..] else {
            return f.write_str(&self.why);
        };
        write!(f, "{}: {}", first.name, self.why)?;
        match rest.len() {
            0 => Ok(()),
            more => write!(f, "; this file and the next {more} are unusable"),
        }
    }
}

/// Revisions between two chains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    pub first: u64,
    pub last: u64,
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "revisions {} to {}", self.first, self.last)
    }
}
