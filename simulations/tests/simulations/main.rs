//! Tests that run whole seeds. They are one program, so that the server is linked once.

#![allow(clippy::unwrap_used, reason = "all of this crate is a test")]

mod injected_bugs;
mod members;
mod regressions;
mod same_seed;
mod seeds;
