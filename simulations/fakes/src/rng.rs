//! Seeded random numbers. Each part of a run has its own stream, so an extra draw in one part does not affect the others.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use seams::Entropy;
use std::sync::{Arc, Mutex, PoisonError};

/// One stream of random numbers. Clones draw from the same stream.
#[derive(Clone)]
pub struct SimRng(Arc<Mutex<ChaCha8Rng>>);

impl SimRng {
    /// Stream number `stream` of a seed.
    pub fn new(seed: u64, stream: u64) -> Self {
        let mut source = ChaCha8Rng::seed_from_u64(seed);
        source.set_stream(stream);
        Self(Arc::new(Mutex::new(source)))
    }

    /// A number in `0..end`. Panics if `end` is 0.
    pub fn below(&self, end: u64) -> u64 {
        self.next_u64() % end
    }

    /// A number in `low..=high`.
    pub fn between(&self, low: u64, high: u64) -> u64 {
        low + self.below(high - low + 1)
    }

    /// True with a probability of `ppm` parts per million.
    pub fn happens(&self, ppm: u64) -> bool {
        self.below(1_000_000) < ppm
    }

    /// A random item. Panics if there are none.
    pub fn one_of<T: Copy>(&self, items: &[T]) -> T {
        items[self.below(items.len() as u64) as usize]
    }

    /// A random item; `None` if there are none.
    pub fn pick<'a, T>(&self, items: &'a [T]) -> Option<&'a T> {
        if items.is_empty() {
            None
        } else {
            items.get(self.below(items.len() as u64) as usize)
        }
    }
}

impl Entropy for SimRng {
    fn fill(&self, bytes: &mut [u8]) {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .fill_bytes(bytes);
    }
}
