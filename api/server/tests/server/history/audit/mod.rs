//! The audit endpoints of one server.

mod blame;
mod compare;
mod object_history;
mod verify;
