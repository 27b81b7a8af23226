//! Properties that hold for all input: round trips, robustness of the decoders, and linear cost.

#![allow(clippy::unwrap_used, reason = "all of this crate is a test")]

mod checks;
mod cost;
mod decoders;
mod generate;
