//! Scrubbing: reads every record from disk, in key order and in bounded steps, and checks its checksum.
//!
//! It decodes nothing, so it costs far less than `verify` and covers records of any format.

use crate::history::layout;
use crate::history::record::unseal;
use crate::{Store, StoreError};
use seams::Range;
use std::sync::Arc;

/// The result of one step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scrubbed {
    /// The size of the keys and values that were checked.
    pub bytes: u64,
    /// The key at which the next step starts. `None` if the pass is complete.
    pub next: Option<Vec<u8>>,
}

impl Store {
    /// Checks the records from the key `from` on, until they total `max_bytes`. An empty key starts a pass. Corruption is an error, and is
    /// recorded in [`Self::damages`].
    pub fn scrub(&self, from: &[u8], max_bytes: u64) -> Result<Scrubbed, StoreError> {
        let (history, horizon) = {
            let published = self.published();
            let horizon = published.view.retention.horizon();
            (published.history.clone(), horizon)
        };
        if from.is_empty() {
            // A cached block would hide damage to its file.
            history.disk.drop_cache();
        }
        let mut bytes = 0;
        for range in remaining(from, &skipped(horizon)) {
            for pair in history.pairs(&*history.disk, &range)? {
                let (key, value) = pair?;
                if bytes >= max_bytes.max(1) {
                    let next = Some(key.to_vec());
                    return Ok(Scrubbed { bytes, next });
                }
                unseal(&key, &value).map_err(|damage| {
                    history.corrupt(format_args!("record {}", key.escape_ascii()), damage)
                })?;
                bytes += (key.len() + value.len()) as u64;
            }
        }
        Ok(Scrubbed { bytes, next: None })
    }

    /// The name of the database in use.
    pub fn database(&self) -> Arc<str> {
        self.published().history.name.clone()
    }
}

/// The lazily deleted keys, which must not be read: ascending ranges, each with an exclusive end.
fn skipped(horizon: u64) -> Vec<(Vec<u8>, Vec<u8>)> {
    vec![(layout::event(0), layout::event(horizon))]
}

/// The ranges from the key `from` on, without `skipped`.
fn remaining(from: &[u8], skipped: &[(Vec<u8>, Vec<u8>)]) -> Vec<Range> {
    let (mut ranges, mut from) = (Vec::new(), from);
    for (start, end) in skipped {
        if from < start.as_slice() {
            ranges.push(Range::new(from, start.as_slice()));
        }
        from = from.max(end.as_slice());
    }
    ranges.push(Range {
        from: from.to_vec(),
        to: None,
    });
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_keys_are_left_out() {
        let skipped = [(b"e0".to_vec(), b"e5".to_vec())];
        let rest = |from: &str| Range {
            from: from.into(),
            to: None,
        };
        for (from, expected) in [
            ("", vec![Range::new("", "e0"), rest("e5")]),
            ("c", vec![Range::new("c", "e0"), rest("e5")]),
            ("e0", vec![rest("e5")]),
            ("e3", vec![rest("e5")]),
            ("e7", vec![rest("e7")]),
        ] {
            assert_eq!(remaining(from.as_bytes(), &skipped), expected, "{from}");
        }
    }
}
