//! All servers have equal digests at equal revisions, so their histories are identical.

use super::Violation;
use eventstore::Digest;
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Digests {
    /// For each revision, the digest and the server that reported it first.
    seen: BTreeMap<u64, (Digest, String)>,
}

impl Digests {
    /// Records a server's digest. Fails if a different one was seen at this revision.
    pub fn observe(&mut self, name: &str, revision: u64, digest: Digest) -> Result<(), Violation> {
        let seen = self.seen.entry(revision);
        let (other, first_server) = seen.or_insert_with(|| (digest, name.to_owned()));
        if *other == digest {
            return Ok(());
        }
        Err(Violation::new(
            "equal digests",
            format!(
                "at revision {revision} {first_server} has digest {other}, but {name} has {digest}"
            ),
        ))
    }
}
