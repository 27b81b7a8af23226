//! Tests of the pure state machine: apply, body hashes, the stored format and random histories.
#![allow(
    clippy::unwrap_used,
    reason = "clippy does not recognize helper functions as test code"
)]

mod apply;
mod body_hashes;
mod builders;
mod golden;
mod histories;
