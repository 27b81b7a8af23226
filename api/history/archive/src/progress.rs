//! How far a long operation on an archive has come.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    pub step: Step,
    pub done: u64,
    pub total: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Counted in bytes of files.
    Loading,
    /// Counted in revisions.
    CheckingHistory,
    /// Counted in bases.
    CheckingBases,
}
