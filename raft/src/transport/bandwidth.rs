//! The time that a deadline allows for a message's bytes.

use std::time::Duration;

/// 0.4 Mbit/s: a link of 2 Mbit/s that the leader's messages to four followers share, with a margin.
const SLOWEST_BYTES_PER_S: u64 = 50_000;

/// How long so many bytes take on the slowest supported link. Add it to the deadline of every call whose size varies.
pub fn transfer_time(bytes: usize) -> Duration {
    Duration::from_millis(bytes as u64 * 1_000 / SLOWEST_BYTES_PER_S)
}
