//! Normalizes raw scores, which must not be negative, relative to the highest among them.

use crate::scheduler::plugin::MAX_SCORE;

/// The highest raw score becomes `MAX_SCORE`. If all are 0, they stay 0.
pub fn higher_is_better(scores: &mut [i64]) {
    let highest = scores.iter().copied().max().unwrap_or(0);
    if highest > 0 {
        for score in scores {
            *score = MAX_SCORE * *score / highest;
        }
    }
}

/// The highest raw score becomes 0, and a raw score of 0 becomes `MAX_SCORE`.
pub fn lower_is_better(scores: &mut [i64]) {
    higher_is_better(scores);
    for score in scores {
        *score = MAX_SCORE - *score;
    }
}
