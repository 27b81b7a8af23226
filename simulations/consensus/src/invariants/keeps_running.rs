//! Nothing panics, every server starts, and Raft stops only on a server that is no longer a member.

use seed_runner::{NO_PANICS, Violation};
use std::fmt::Display;

const NAME: &str = "no fatal stop";

/// `failed` is the reason why the server's Raft has stopped, if it has.
pub fn check(server: &str, failed: Option<&str>, was_removed: bool) -> Result<(), Violation> {
    match failed {
        Some(why) if !was_removed => Err(Violation::new(NAME, format!("{server} stopped: {why}"))),
        Some(_) | None => Ok(()),
    }
}

pub fn check_panics() -> Result<(), Violation> {
    match fakes::panics::first() {
        Some(message) => Err(Violation::new(NO_PANICS, message)),
        None => Ok(()),
    }
}

pub fn failed_to(server: &str, verb: &str, error: &dyn Display) -> Violation {
    Violation::new(NAME, format!("{server} failed to {verb}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_removed_server_may_stop() {
        for (failed, was_removed, is_allowed) in [
            (None, false, true),
            (Some("removed"), true, true),
            (Some("storage error"), false, false),
        ] {
            assert_eq!(check("server-1", failed, was_removed).is_ok(), is_allowed);
        }
    }

    #[test]
    fn caught_panic_is_a_violation() {
        fakes::panics::start_recording();
        assert_eq!(check_panics(), Ok(()));
        assert!(std::panic::catch_unwind(|| panic!("deliberate panic")).is_err());
        assert_eq!(check_panics().unwrap_err().invariant, NO_PANICS);
    }
}
