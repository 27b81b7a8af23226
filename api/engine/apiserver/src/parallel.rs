//! Spreads the work on one long list over the processor's cores.
//!
//! The helper threads of all requests together are bounded, so under load each request works on its own thread alone.

use std::num::NonZero;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use tokio::sync::Semaphore;

/// Beyond this, sending the list takes longer than preparing it.
const HELPERS_MAX: usize = 3;

static FREE_HELPERS: LazyLock<Semaphore> = LazyLock::new(|| {
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    Semaphore::new(HELPERS_MAX.min(cores - 1))
});

/// Blocks until all is done. The results are in the order of the items, and do not depend on the number of threads.
pub(crate) fn map<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let take_items = || {
        let mut done = Vec::new();
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some(item) = items.get(index) else {
                return done;
            };
            done.push((index, work(item)));
        }
    };

    let permits = (1..items.len()).map_while(|_| FREE_HELPERS.try_acquire().ok());
    let permits = Vec::from_iter(permits);
    let mut done = thread::scope(|scope| {
        // If no thread can be started, the others take its items.
        let start = |_| thread::Builder::new().spawn_scoped(scope, take_items).ok();
        let helpers = Vec::from_iter(permits.iter().filter_map(start));

        let mut done = take_items();
        for helper in helpers {
            match helper.join() {
                Ok(theirs) => done.extend(theirs),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
        done
    });

    done.sort_unstable_by_key(|(index, _)| *index);
    done.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_keep_their_order_also_while_others_use_the_helpers() {
        let slow_double = |number: &usize| {
            thread::yield_now();
            2 * number
        };

        thread::scope(|scope| {
            for count in [0, 1, 2, 1_000, 1_000, 1_000] {
                scope.spawn(move || {
                    let numbers = Vec::from_iter(0..count);
                    let expected = Vec::from_iter((0..2 * count).step_by(2));
                    assert_eq!(map(&numbers, slow_double), expected);
                });
            }
        });
    }
}
