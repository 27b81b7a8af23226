//! Every round, decided again from the log alone, gives the decisions that its leader made.

use super::Violation;
use eventstore_disk::Store;
use replay::{Reason, Rounds, Source, Verdict};

const INVARIANT: &str = "rounds replay";

/// Replays the rounds that are new to the cursor. Successive calls may read different servers.
pub fn check(rounds: &mut Rounds, store: &Store) -> Result<(), Violation> {
    let source = Source {
        store,
        has_all_sessions: true,
        is_cancelled: &|| false,
    };
    let to = store.view().revision;
    let failed = |detail: String| Violation::new(INVARIANT, detail);
    while let Some(round) = rounds
        .next(source, to)
        .map_err(|error| failed(error.to_string()))?
    {
        match round.verdict {
            Verdict::Equal | Verdict::EqualByEvents | Verdict::NotComparable(Reason::NoDigest) => {}
            Verdict::NotComparable(Reason::Pruned)
                if store.view().retention.complete_from() > 0 => {}
            verdict => {
                let decided = &round.round.decided;
                let keys =
                    Vec::from_iter(round.mismatches.iter().map(|position| &decided[*position]));
                return Err(failed(format!(
                    "round {} is {verdict:?}: {keys:?}",
                    round.revision
                )));
            }
        }
    }
    Ok(())
}

/// Replays the later half of the history, whose world must be rebuilt from the past instead of folded from the start.
pub fn check_from_the_middle(store: &Store) -> Result<(), Violation> {
    let middle = store.horizon().midpoint(store.view().revision);
    check(&mut Rounds::starting_at(middle), store)
}
