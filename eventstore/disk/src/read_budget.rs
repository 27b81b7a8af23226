//! Charges what a task reads from history to its budget, for as long as those bytes stay in memory.
//!
//! The budget belongs to the task and not to an argument, so that no way of reading can leave it out. Without one, reads are free.

use std::sync::Arc;

use bytes::Bytes;

/// Values are charged after they are fetched, so a task with a budget fetches only this many at once.
const FETCH_VALUES: usize = 16;
/// What a decoded record takes beside its bytes.
const RECORD_OVERHEAD_BYTES: usize = 256;

tokio::task_local! {
    static BUDGET: ReadBudget;
}

/// Why a read was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OverBudget {
    #[error("the request needs more than {} MiB of history at once; ask for a shorter range, fewer objects or a smaller page", limit >> 20)]
    Request { limit: usize },
    #[error("other reads of history hold this user's share of the server's memory")]
    User,
}

/// Counts bytes. It is implemented by the layer that knows requests and users.
pub trait Account: Send + Sync {
    fn charge(&self, bytes: usize) -> Result<(), OverBudget>;
    fn refund(&self, bytes: usize);
}

/// Cheap to clone. The default has no limit.
#[derive(Clone, Default)]
pub struct ReadBudget(Option<Arc<dyn Account>>);

impl ReadBudget {
    pub fn new(account: Arc<dyn Account>) -> Self {
        Self(Some(account))
    }

    /// This task's, to pass on to a task or thread that works for it.
    pub fn current() -> Self {
        BUDGET.try_with(Clone::clone).unwrap_or_default()
    }

    pub fn scope<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        BUDGET.scope(self, work)
    }

    pub fn sync_scope<T>(self, work: impl FnOnce() -> T) -> T {
        BUDGET.sync_scope(self, work)
    }
}

struct Charged {
    bytes: Bytes,
    account: Arc<dyn Account>,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Charged {
    fn drop(&mut self) {
        self.account
            .refund(self.bytes.len() + RECORD_OVERHEAD_BYTES);
    }
}

/// The same bytes, which are charged until their last clone is dropped.
pub(crate) fn charged(bytes: Bytes) -> Result<Bytes, OverBudget> {
    let Some(account) = ReadBudget::current().0 else {
        return Ok(bytes);
    };
    account.charge(bytes.len() + RECORD_OVERHEAD_BYTES)?;
    Ok(Bytes::from_owner(Charged { bytes, account }))
}

/// How many of `wanted` values to fetch at once.
pub(crate) fn fetch_limit(wanted: usize) -> usize {
    match ReadBudget::current().0 {
        Some(_) => wanted.clamp(1, FETCH_VALUES),
        None => wanted.max(1),
    }
}
