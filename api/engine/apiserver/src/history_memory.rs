//! The memory that requests hold in what they have read from history. The store charges each read to its request's account.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use eventstore_disk::{Account, OverBudget};
use shares::{Pool, Share};

/// Of all requests on one server. A user gets at most half.
pub(crate) const MAX_BYTES: usize = 512 << 20;
const MAX_REQUEST_BYTES: usize = MAX_BYTES / 2;
/// A share changes in whole steps, so a request below one step is bounded by its seat alone.
const STEP_BYTES: usize = 1 << 20;

pub(crate) struct HistoryAccount {
    pool: Pool,
    holder: String,
    limit: usize,
    held: Mutex<(usize, Option<Share>)>,
    refusal: OnceLock<OverBudget>,
}

impl HistoryAccount {
    /// An administrator must be able to restore a cluster of any size. Such a request takes that user's whole share.
    pub fn new(pool: &Pool, holder: &str, is_administrator: bool) -> Arc<Self> {
        let limit = if is_administrator {
            usize::MAX
        } else {
            MAX_REQUEST_BYTES
        };
        Arc::new(Self {
            pool: pool.clone(),
            holder: holder.to_owned(),
            limit,
            held: Mutex::default(),
            refusal: OnceLock::new(),
        })
    }

    /// The first, even if the handler has ignored it.
    pub fn refusal(&self) -> Option<OverBudget> {
        self.refusal.get().copied()
    }
}

fn whole_steps(bytes: usize) -> usize {
    bytes - bytes % STEP_BYTES
}

impl Account for HistoryAccount {
    fn charge(&self, bytes: usize) -> Result<(), OverBudget> {
        let (held, share) = &mut *self.held.lock().unwrap_or_else(PoisonError::into_inner);
        let wanted = whole_steps(*held + bytes);
        let refusal = if wanted > self.limit {
            OverBudget::Request { limit: self.limit }
        } else if wanted > *held
            && !share
                .get_or_insert_with(|| self.pool.empty_share(&self.holder))
                .try_grow_to(wanted)
        {
            OverBudget::User
        } else {
            *held += bytes;
            return Ok(());
        };
        Err(*self.refusal.get_or_init(|| refusal))
    }

    fn refund(&self, bytes: usize) {
        let (held, share) = &mut *self.held.lock().unwrap_or_else(PoisonError::into_inner);
        let before = whole_steps(*held);
        *held -= bytes;
        if let Some(share) = share.as_mut().filter(|_| *held < before) {
            share.shrink_to(whole_steps(*held));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_and_its_user_have_limits_and_a_refund_frees_them() {
        let pool = Pool::new(MAX_BYTES);
        let [first, second, other] =
            ["ann", "ann", "bob"].map(|user| HistoryAccount::new(&pool, user, false));
        assert_eq!(first.charge(MAX_REQUEST_BYTES), Ok(()));
        assert_eq!(
            first.charge(STEP_BYTES),
            Err(OverBudget::Request {
                limit: MAX_REQUEST_BYTES
            })
        );
        assert_eq!(second.charge(STEP_BYTES - 1), Ok(()));
        assert_eq!(second.charge(1), Err(OverBudget::User));
        assert_eq!(other.charge(100 << 20), Ok(()));
        first.refund(MAX_REQUEST_BYTES);
        assert_eq!(second.charge(100 << 20), Ok(()));
        assert_eq!(
            (second.refusal(), other.refusal()),
            (Some(OverBudget::User), None)
        );
    }
}
