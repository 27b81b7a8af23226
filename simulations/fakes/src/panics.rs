//! Records the first panic of a run.
//!
//! A caught panic would go unnoticed, so panics are recorded in the panic hook. A run has one thread, and the record is thread-local.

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

/// The location and the message of the first panic on this thread since [`start_recording`].
pub fn first() -> Option<String> {
    FIRST_PANIC.with_borrow(Clone::clone)
}
