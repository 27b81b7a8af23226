//! Terms that identify a leadership, even after a disk was rolled back.
//!
//! Raft takes two entries with the same term and index for equal. That fails if servers forget their votes and use a term twice. So the
//! upper half of a term counts elections, and the lower half is a random id. Raft needs only that terms grow, and is otherwise unchanged.
//! A term that began before ids were allowed is a plain count, and is below every term with an id.

mod runtime;

use std::fmt;
use std::sync::Arc;

use openraft::vote::RaftTerm;
use seams::Entropy;

pub(crate) use runtime::WithTermSource;

const ID_BITS: u32 = 32;
const ID_MASK: u64 = (1 << ID_BITS) - 1;

tokio::task_local! {
    /// openraft gives [`RaftTerm::next`] no context, so each of its tasks carries that of its node.
    static SOURCE: Arc<TermSource>;
}

/// Tells from any thread whether a new term may have an id. That changes what is stored, so the log's level must allow it.
pub type AllowsTermIds = Box<dyn Fn() -> bool + Send + Sync>;

/// Draws the ids of one node's terms.
pub(crate) struct TermSource {
    pub(crate) is_allowed: AllowsTermIds,
    pub(crate) entropy: Arc<dyn Entropy>,
}

impl TermSource {
    /// Runs `start`, so that the tasks that openraft spawns in it draw from this source.
    pub(crate) fn scope<F: Future>(self, start: F) -> impl Future<Output = F::Output> {
        SOURCE.scope(Arc::new(self), start)
    }

    fn next(&self, term: u64) -> u64 {
        if !has_id(term) && !(self.is_allowed)() {
            return term + 1;
        }
        // Zero is kept for `first_after`.
        let id = (self.entropy.next_u64() & ID_MASK).max(1);
        (term_number(term) + 1) << ID_BITS | id
    }
}

/// The number of elections up to this term, which is what users see.
pub fn term_number(term: u64) -> u64 {
    if has_id(term) { term >> ID_BITS } else { term }
}

pub(crate) fn has_id(term: u64) -> bool {
    term > ID_MASK
}

/// The lowest term of the next election. Every candidate's own next term is at least this.
pub(crate) fn first_after(term: u64) -> u64 {
    if has_id(term) {
        (term_number(term) + 1) << ID_BITS
    } else {
        term + 1
    }
}

/// A term in openraft's types.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Term(pub u64);

/// For openraft's test suite of log stores.
#[cfg(test)]
impl From<u64> for Term {
    fn from(term: u64) -> Self {
        Self(term)
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if has_id(self.0) {
            write!(f, "{}-{:08x}", term_number(self.0), self.0 & ID_MASK)
        } else {
            write!(f, "{}", self.0)
        }
    }
}

impl RaftTerm for Term {
    fn next(&self) -> Self {
        let drawn = SOURCE.try_with(|source| source.next(self.0));
        Self(drawn.expect("openraft campaigns only in tasks that the node's start has spawned"))
    }

    fn as_u64(&self) -> Option<u64> {
        Some(term_number(self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use seams::SystemEntropy;

    fn source(is_allowed: bool) -> TermSource {
        TermSource {
            is_allowed: Box::new(move || is_allowed),
            entropy: Arc::new(SystemEntropy),
        }
    }

    #[test]
    fn ids_begin_when_allowed_and_never_end() {
        let with_id = 7 << ID_BITS | ID_MASK;
        for (term, is_allowed, gets_id) in [
            (7, false, false),
            (7, true, true),
            (with_id, false, true),
            (with_id, true, true),
        ] {
            let next = source(is_allowed).next(term);
            assert_eq!(has_id(next), gets_id, "{term}, {is_allowed}");
            assert_eq!(term_number(next), 8);
            assert_eq!(term_number(first_after(term)), 8);
            assert!(term < first_after(term) && first_after(term) <= next);
        }
    }

    #[test]
    fn the_same_election_twice_gives_two_terms() {
        let source = source(true);
        assert_ne!(source.next(7), source.next(7));
    }
}
