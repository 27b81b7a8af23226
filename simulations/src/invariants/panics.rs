//! Nothing panics: no server task, apply, decision, agent or client.
//!
//! A caught panic would go unnoticed, so panics are recorded in the panic hook. A run has one thread, and the record is thread-local.

use super::Violation;
use std::cell::RefCell;
use std::panic::{set_hook, take_hook};
use std::sync::Once;

thread_local! {
    /// The first one on this thread since it began to watch.
    static FIRST: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// From now on those on this thread are written down.
pub fn watch() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let before = take_hook();
        set_hook(Box::new(move |panic| {
            // Where it was, and what it said.
            let said = panic.to_string().replace('\n', " ");
            // A thread that ends has no place left to write to, and nobody who reads.
            let _ = FIRST.try_with(|first| {
                if let Ok(mut first) = first.try_borrow_mut() {
                    first.get_or_insert(said);
                }
            });
            before(panic);
        }));
    });
    FIRST.set(None);
}

/// The first since then, if there was one.
pub fn check() -> Result<(), Violation> {
    match FIRST.with_borrow(Clone::clone) {
        None => Ok(()),
        Some(said) => Err(Violation::new("no panics", said)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::panic::catch_unwind;
    use std::thread;

    fn panics() {
        panic!("as the test wants");
    }

    #[test]
    fn one_that_was_caught_is_told_on_its_own_thread() {
        watch();
        assert_eq!(check(), Ok(()));
        assert!(thread::spawn(panics).join().is_err());
        assert_eq!(check(), Ok(()), "another thread's is another run's");
        assert!(catch_unwind(panics).is_err());
        let said = check().unwrap_err().what;
        let right = said.contains("panics.rs:") && said.ends_with(" as the test wants");
        assert!(right, "{said}");
        watch();
        assert_eq!(check(), Ok(()));
    }
}
