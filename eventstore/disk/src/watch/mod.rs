//! Watches: cursors over a shared cache of recent events, and over history where the cache ends.

pub(crate) mod block;
pub(crate) mod cache;
mod catch_up;
pub(crate) mod change;
pub(crate) mod cursor;
pub(crate) mod events;
pub(crate) mod source;
mod waiters;
