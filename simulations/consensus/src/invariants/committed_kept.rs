//! No server overwrites or drops an entry that it knows to be committed: while it runs, its applied history only grows.
//!
//! A crash may lose that knowledge, because the commit index is written lazily. `answers` checks that no write is lost that way.

use crate::history::{History, Point};
use seed_runner::Violation;
use std::fmt::Display;

const NAME: &str = "committed entries are kept";

/// Checks two successive states of one process.
pub fn check(history: &History, server: &str, before: Point, now: Point) -> Result<(), Violation> {
    if history.has_entries(now, before) != Some(false) {
        return Ok(());
    }
    let detail = format!("{server} had applied {before}, which its state at {now} lacks");
    Err(Violation::new(NAME, detail))
}

pub fn unreadable(server: &str, revision: u64, why: &dyn Display) -> Violation {
    let detail = format!("{server} cannot read its revision {revision}: {why}");
    Violation::new(NAME, detail)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::example::{Forked, elected, forked};

    #[test]
    fn history_may_only_grow() {
        let Forked {
            history,
            base,
            lost,
            new,
        } = forked();
        for (before, now, is_kept) in [
            (Point::default(), new, true),
            (base, lost, true),
            (base, elected(base, 2), true),
            (lost, base, false),
            (new, lost, false),
            (elected(base, 4), lost, false),
        ] {
            let result = check(&history, "server-1", before, now);
            assert_eq!(result.is_ok(), is_kept, "{before}, {now}");
        }
    }
}
