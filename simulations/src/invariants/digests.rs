//! All servers have equal digests at equal revisions, so their histories are identical.

use super::Violation;
use eventstore::Digest;
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Digests {
    /// revision -> (digest, who said so first)
    seen: BTreeMap<u64, (Digest, String)>,
}

impl Digests {
    pub fn stands(&mut self, name: &str, revision: u64, digest: Digest) -> Result<(), Violation> {
        let seen = self.seen.entry(revision);
        let (other, who) = seen.or_insert_with(|| (digest, name.to_owned()));
        if *other == digest {
            return Ok(());
        }
        Err(Violation::new(
            "equal digests",
            format!("at revision {revision} {who} has digest {other}, but {name} has {digest}"),
        ))
    }
}
