//! A violated invariant, and the seed and step at which it was found.

/// The invariant that a panic violates.
pub const NO_PANICS: &str = "no panics";

/// A violated invariant: its name, and a description of the evidence.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{invariant}: {detail}")]
pub struct Violation {
    pub invariant: &'static str,
    pub detail: String,
}

impl Violation {
    pub fn new(invariant: &'static str, detail: impl Into<String>) -> Self {
        Self {
            invariant,
            detail: detail.into(),
        }
    }
}

/// A run that broke an invariant.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("seed {seed}, step {step}: {violation}")]
pub struct Failure {
    pub seed: u64,
    /// The number of steps that reproduces the failure. 0 if it is unknown.
    pub step: u64,
    pub violation: Violation,
}

impl Failure {
    /// The first line of the description, without any trace that follows.
    pub fn headline(&self) -> String {
        let text = self.to_string();
        text.lines().next().unwrap_or_default().to_owned()
    }
}
