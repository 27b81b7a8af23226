//! Suffixes of generated names. They derive from the decision's inputs, so that a replay gives the same names.

use eventstore::Digest;

/// Five characters that derive from `parts`.
pub fn suffix(parts: &[&[u8]]) -> String {
    types::names::generated_suffix(Digest::of(parts).0)
}
