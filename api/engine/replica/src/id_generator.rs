//! Generates ids and salts. All randomness comes from the entropy seam, so that a seed repeats it.

use eventstore::Salt;
use seams::Entropy;
use std::sync::Arc;
use uuid::Uuid;

#[derive(Clone)]
pub struct IdGenerator(Arc<dyn Entropy>);

impl IdGenerator {
    pub fn new(entropy: Arc<dyn Entropy>) -> Self {
        Self(entropy)
    }

    /// Random (RFC 9562 version 4).
    pub fn uuid(&self) -> Uuid {
        let mut bytes = [0; 16];
        self.0.fill(&mut bytes);
        uuid::Builder::from_random_bytes(bytes).into_uuid()
    }

    /// A timestamp followed by random bits (RFC 9562 version 7), so that consecutive ids are adjacent in ordered maps.
    pub fn uuid_at(&self, now_ms: u64) -> Uuid {
        let mut bytes = [0; 10];
        self.0.fill(&mut bytes);
        uuid::Builder::from_unix_timestamp_millis(now_ms, &bytes).into_uuid()
    }

    pub fn salt(&self) -> Salt {
        let mut bytes = [0; 16];
        self.0.fill(&mut bytes);
        Salt(bytes)
    }

    /// A random number below `end`. The modulo bias is under 2^-32 for the ranges in use.
    pub fn below(&self, end: u64) -> u64 {
        self.0.next_u64() % end.max(1)
    }
}
