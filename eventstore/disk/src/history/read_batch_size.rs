//! How many versions to read at once. A disk that is asked for many gives several at a time; but what they take in memory shows only once
//! they are there. So it begins with few, and fewer follow large ones.

use crate::history::database::FETCH_KEYS;

const FIRST: usize = 8;
/// So many times as many may follow.
const GROWTH: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Portion {
    pub versions: usize,
}

impl Default for Portion {
    fn default() -> Self {
        Self { versions: FIRST }
    }
}

impl Portion {
    /// What follows so many versions of so many bytes together, if it is to have no more than `most_bytes`; one version at least.
    pub fn after(self, versions: usize, bytes: usize, most_bytes: usize) -> Self {
        // None tell nothing of the next.
        let Some(each) = bytes.checked_div(versions) else {
            return self;
        };
        let most = FETCH_KEYS.min(GROWTH * self.versions);
        Self {
            versions: (most_bytes / each.max(1)).clamp(1, most),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fewer_follow_large_ones() {
        // (versions before, how many there were, their bytes, the most that the next may have) -> versions
        for (before, versions, bytes, most_bytes, expected) in [
            (8, 8, 8_000, 1_000_000, 64),
            (64, 64, 64_000, 1_000_000, 512),
            (512, 512, 512_000, 1_000_000, 512),
            (512, 1_500, 1_500_000, 100_000, 100),
            (512, 512, 512_000_000, 8_000_000, 8),
            (8, 8, 80_000_000, 8_000_000, 1),
            (1, 1, 1_000, 1_000_000, 8),
            (64, 64, 64_000, 0, 1),
            // Only deletions, and nothing at all.
            (64, 64, 0, 1_000_000, 512),
            (64, 0, 0, 1_000_000, 64),
        ] {
            let portion = Portion { versions: before };
            let next = portion.after(versions, bytes, most_bytes);
            assert_eq!(next.versions, expected, "after {versions} of {bytes}");
        }
    }
}
