//! Bounds the files that a pod gets from ConfigMaps, Secrets and the downward API. A small pod can name one large value many times.

use std::sync::{Mutex, MutexGuard, PoisonError};

use super::VolumeError;

const MAX_POD_BYTES: usize = 64 << 20;
/// Pods with more than this are set up one at a time, which bounds the agent's memory for all of them.
const LARGE_POD_BYTES: usize = 2 << 20;
/// What a file or a directory takes at least.
const PAGE_BYTES: usize = 4 << 10;

static LARGE_POD: Mutex<()> = Mutex::new(());

#[derive(Default)]
pub(super) struct FileBudget {
    bytes: usize,
    turn: Option<MutexGuard<'static, ()>>,
}

impl FileBudget {
    pub fn charge(&mut self, path: &str, content: &[u8]) -> Result<(), VolumeError> {
        self.bytes += content.len() + PAGE_BYTES * path.split('/').count();
        if self.bytes > MAX_POD_BYTES {
            let why = format!(
                "the pod's configMap, secret, downwardAPI and projected volumes exceed {} MiB",
                MAX_POD_BYTES >> 20
            );
            return Err(VolumeError::Invalid(why));
        }
        if self.bytes > LARGE_POD_BYTES && self.turn.is_none() {
            self.turn = Some(LARGE_POD.lock().unwrap_or_else(PoisonError::into_inner));
        }
        Ok(())
    }
}
