//! The tokens whose signatures are verified, by their SHA-256, so that the cache holds no credential.
//!
//! It has two generations. When the newer is full the older is dropped, and a hit in the older moves its entry to the newer.

use super::verified::Verified;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Of one generation. An entry takes about 2 KiB.
pub(super) const ENTRIES_MAX: usize = 8_192;

pub(super) type TokenDigest = [u8; 32];
type Generation = BTreeMap<TokenDigest, Arc<Verified>>;

#[derive(Default)]
pub(super) struct Cache(Mutex<[Generation; 2]>);

impl Cache {
    pub fn get(&self, digest: &TokenDigest) -> Option<Arc<Verified>> {
        let mut generations = self.lock();
        if let Some(found) = generations[0].get(digest) {
            return Some(found.clone());
        }
        let found = generations[1].remove(digest)?;
        drop(generations);
        self.insert(*digest, found.clone());
        Some(found)
    }

    pub fn insert(&self, digest: TokenDigest, verified: Arc<Verified>) {
        let mut generations = self.lock();
        let [newer, older] = &mut *generations;
        let is_full = newer.len() >= ENTRIES_MAX;
        let _freed_after_unlocking =
            is_full.then(|| std::mem::replace(older, std::mem::take(newer)));
        newer.insert(digest, verified);
        drop(generations);
    }

    fn lock(&self) -> MutexGuard<'_, [Generation; 2]> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
