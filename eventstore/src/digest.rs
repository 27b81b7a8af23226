//! The digest chain: each event's digest covers the previous digest, and each body through a salted hash.
//!
//! digest(n) = SHA-256(digest(n-1) ‖ envelope(n)). The envelope holds, for each change, SHA-256(salt ‖ head ‖ tail) and not the
//! body, so a body may be pruned, or destroyed for good with its salt, and the chain still verifies. Renewals of Leases are not in the chain:
//! see `renewal`.

use crate::Body;
use aws_lc_rs::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};
use std::fmt;

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Digest(pub [u8; 32]);

impl Digest {
    /// The next digest in the chain, from the previous digest (`self`) and the event's encoded envelope.
    #[must_use]
    pub fn chain(self, envelope: &[u8]) -> Self {
        Self(sha256(&[&self.0, envelope]))
    }

    /// SHA-256(salt ‖ head ‖ tail).
    pub fn of_body(salt: Salt, body: &Body) -> Self {
        Self(sha256(&[&salt.0, &body.head, &body.tail]))
    }

    /// SHA-256 of the parts, each prefixed with its length.
    pub fn of(parts: &[&[u8]]) -> Self {
        let mut hash = Context::new(&SHA256);
        for part in parts {
            // The length prefix keeps different lists of parts from hashing the same bytes.
            hash.update(&(part.len() as u64).to_be_bytes());
            hash.update(part);
        }
        Self(finish(hash))
    }
}

fn sha256(parts: &[&[u8]]) -> [u8; 32] {
    let mut hash = Context::new(&SHA256);
    parts.iter().for_each(|part| hash.update(part));
    finish(hash)
}

fn finish(hash: Context) -> [u8; 32] {
    let hash = hash.finish();
    hash.as_ref()
        .try_into()
        .expect("a SHA-256 digest has 32 bytes")
}

/// Sixteen random bytes. A proposal carries one salt, and each of its bodies is stored with a salt derived from it.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Salt(pub [u8; 16]);

impl Salt {
    /// Derives the salt of the proposal's change at `index`. One body's salt reveals nothing about another's.
    #[must_use]
    pub fn of_change(self, index: u32) -> Self {
        let Digest(hash) = Digest::of(&[&self.0, &index.to_be_bytes()]);
        Self(std::array::from_fn(|at| hash[at]))
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Debug for Salt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Salt(…)")
    }
}
