//! An object's health: `versions` follows it back in time, and `bands` serves it for a range.

pub(crate) mod bands;
mod listing;
mod versions;
