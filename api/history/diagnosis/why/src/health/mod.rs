//! An object's health: `versions` follows it back in time, and `bands` serves it for a range.

pub mod bands;
mod listing;
mod versions;
