//! Randomness: election timeouts, ids, and the keys and nonces of Secrets.
//!
//! A simulation must draw the same numbers from the same seed, so nothing above may ask the operating system itself.

use rand::rngs::SysRng;
use rand::{Rng, TryRng};

/// A source of random bytes.
pub trait Entropy: Send + Sync + 'static {
    /// Fills all of `bytes`.
    fn fill(&self, bytes: &mut [u8]);

    /// The same for a key or a nonce, which must not repeat even after a virtual machine's memory is restored from a snapshot.
    fn fill_secret(&self, bytes: &mut [u8]) {
        self.fill(bytes);
    }

    /// One random number.
    fn next_u64(&self) -> u64 {
        let mut bytes = [0; 8];
        self.fill(&mut bytes);
        u64::from_le_bytes(bytes)
    }
}

/// The thread-local generator (ChaCha, seeded by the operating system). Every proposal needs ids and salts, and a system call for each
/// would cost about as much as folding it. Secrets come from the operating system itself, whose generator has no state in this process.
#[derive(Debug, Default, Clone, Copy)]
pub struct SystemEntropy;

impl Entropy for SystemEntropy {
    fn fill(&self, bytes: &mut [u8]) {
        rand::rng().fill_bytes(bytes);
    }

    fn fill_secret(&self, bytes: &mut [u8]) {
        SysRng
            .try_fill_bytes(bytes)
            .expect("the system's generator does not fail once it is seeded");
    }
}
