//! No server compacts history past a hold until the hold is released.

use super::Violation;

/// `held`: the revision from which on history was to stay, from before `horizon` was read until after it. None: nothing is held.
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
    fn a_horizon_goes_up_to_a_hold() {
        // Rows: (horizon, held from, right)
        for (horizon, held, right) in [
            (0, Some(5), true),
            (5, Some(5), true),
            (6, Some(5), false),
            (6, None, true),
        ] {
            let row = (horizon, held);
            assert_eq!(check("server-1", horizon, held).is_ok(), right, "{row:?}");
        }
    }
}
