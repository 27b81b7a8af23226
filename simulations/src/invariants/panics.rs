//! Nothing panics: no server task, apply, decision, agent or client.

use super::Violation;

pub use fakes::panics::start_recording;

/// Fails with the first panic on this thread since [`start_recording`].
pub fn check() -> Result<(), Violation> {
    match fakes::panics::first() {
        None => Ok(()),
        Some(message) => Err(Violation::new(seed_runner::NO_PANICS, message)),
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
