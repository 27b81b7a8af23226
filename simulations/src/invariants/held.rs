//! No server compacts history past a hold until the hold is released.

use super::Violation;

/// `held` is the revision of a hold that was in force the whole time while `horizon` was read; `None` if there was no such hold.
pub fn check(name: &str, horizon: u64, held: Option<u64>) -> Result<(), Violation> {
    match held.filter(|held| *held < horizon) {
        None => Ok(()),
        Some(held) => Err(Violation::new(
            "held history is retained",
            format!(
                "{name} compacted history up to revision {horizon} despite a hold at revision {held}"
            ),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn horizon_may_reach_a_hold_but_not_pass_it() {
        // Rows: (horizon, revision of the hold, valid)
        for (horizon, held, valid) in [
            (0, Some(5), true),
            (5, Some(5), true),
            (6, Some(5), false),
            (6, None, true),
        ] {
            let row = (horizon, held);
            assert_eq!(check("server-1", horizon, held).is_ok(), valid, "{row:?}");
        }
    }
}
