//! Nothing panics: no server task, apply, decision, agent or client.
//!
//! A caught panic would go unnoticed, so panics are recorded in the panic hook. A run has one thread, and the record is thread-local.

use super::Violation;
use std::cell::RefCell;
use std::panic::{set_hook, take_hook};
use std::sync::Once;

thread_local! {
    /// The first panic on this thread since [`start_recording`].
    static FIRST_PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Starts recording this thread's panics, and discards any earlier one.
pub fn start_recording() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous_hook = take_hook();
        set_hook(Box::new(move |panic| {
            // The location and the message, on one line.
            let message = panic.to_string().replace('\n', " ");
            // This fails only while the thread exits, when the record would not be read anyway.
            let _ = FIRST_PANIC.try_with(|first| {
                if let Ok(mut first) = first.try_borrow_mut() {
                    first.get_or_insert(message);
                }
            });
            previous_hook(panic);
        }));
    });
    FIRST_PANIC.set(None);
}

/// Fails with the first panic on this thread since [`start_recording`].
pub fn check() -> Result<(), Violation> {
    match FIRST_PANIC.with_borrow(Clone::clone) {
        None => Ok(()),
        Some(message) => Err(Violation::new("no panics", message)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::panic::catch_unwind;
    use std::thread;

    fn panics() {
        panic!("deliberate panic");
    }

    #[test]
    fn caught_panic_is_reported_only_on_its_own_thread() {
        start_recording();
        assert_eq!(check(), Ok(()));
        assert!(thread::spawn(panics).join().is_err());
        assert_eq!(
            check(),
            Ok(()),
            "a panic on another thread belongs to another run"
        );
        assert!(catch_unwind(panics).is_err());
        let message = check().unwrap_err().detail;
        let valid = message.contains("panics.rs:") && message.ends_with(" deliberate panic");
        assert!(valid, "{message}");
        start_recording();
        assert_eq!(check(), Ok(()));
    }
}
