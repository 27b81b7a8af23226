//! An object's health: `rules` reads it from one version, `versions` follows it back in time, and `bands` serves it for a range.

pub(crate) mod bands;
mod listing;
pub(crate) mod rules;
pub(crate) mod versions;
