//! At most one leader per term (Ongaro & Ousterhout 2014, "In Search of an Understandable Consensus Algorithm", section 5.2: election safety).

use super::Violation;
use std::collections::BTreeMap;

#[derive(Default)]
pub struct OneLeader {
    by_term: BTreeMap<u64, String>,
}

impl OneLeader {
    /// Records that a server claims leadership of a term. Fails if another server has claimed the same term.
    pub fn observe(&mut self, name: &str, term: u64) -> Result<(), Violation> {
        let leader = self.by_term.entry(term).or_insert_with(|| name.to_owned());
        if leader == name {
            return Ok(());
        }
        Err(Violation::new(
            "one leader per term",
            format!("{leader} and {name} are both leader in term {term}"),
        ))
    }

    /// How many terms had a leader.
    pub fn terms(&self) -> usize {
        self.by_term.len()
    }
}
