//! The exit codes that have a meaning of their own.

/// The server was removed from its cluster, and should not be restarted.
pub const REMOVED: u8 = 3;
/// The command was interrupted. Shells report the same code for a program killed by Ctrl-C.
pub const INTERRUPTED: u8 = 130;
/// `reckon member can-stop` has not shown that the cluster can lose the server.
pub const MUST_NOT_STOP: u8 = 4;
/// `reckon plan` has found a problem.
pub const PLAN_HAS_PROBLEMS: u8 = 4;
/// `reckon plan` has reached one of its bounds.
pub const PLAN_IS_INCOMPLETE: u8 = 5;
