//! The audit endpoints of one server.

mod object_history;
mod verify;
