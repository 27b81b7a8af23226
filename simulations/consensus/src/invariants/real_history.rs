//! Each server's history really happened: an entry follows the same events on every server that applies it.

use crate::history::{History, Link};
use seed_runner::Violation;

const NAME: &str = "no mixed history";

/// Checks an event that no server had before.
pub fn check(history: &History, server: &str, link: &Link) -> Result<(), Violation> {
    let Some(first) = history.with_origin(&link.origin) else {
        return Ok(());
    };
    let detail = format!(
        "{server} has applied {} after other events than the server that applied it first, as {}",
        link.point, first.point
    );
    Err(Violation::new(NAME, detail))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::example::{Forked, forked, link};

    #[test]
    fn entry_of_one_branch_may_not_follow_the_other() {
        let Forked {
            mut history,
            lost,
            new,
            ..
        } = forked();
        history.insert(link(lost, 5, 9));
        let same_position = link(new, 5, 8);
        assert_eq!(check(&history, "server-1", &same_position), Ok(()));
        let spliced = link(new, 5, 9);
        assert_eq!(
            check(&history, "server-1", &spliced).unwrap_err().invariant,
            NAME
        );
    }
}
