//! The audit endpoints of one server.

mod blame;
mod changes;
mod compare;
mod object_history;
mod verify;
