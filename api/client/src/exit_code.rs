//! The exit codes that have a meaning of their own.

/// The server was removed from its cluster, and should not be restarted.
pub const REMOVED: u8 = 3;
/// The command was interrupted. Shells report the same code for a program killed by Ctrl-C.
pub const INTERRUPTED: u8 = 130;
