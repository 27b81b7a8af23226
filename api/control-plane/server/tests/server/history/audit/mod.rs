//! The audit endpoints of one server.

mod blame;
mod changes;
mod compare;
mod node_requests;
mod object_history;
mod objects;
mod verify;
