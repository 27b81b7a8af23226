//! The CEL engine, with Kubernetes' function libraries and cost limits. It is pure and deterministic. See docs/reference/cel.md.
//!
//! The `cel` crate parses. Its interpreter has no hook for a cost budget, and it has no type checker, so the rest is here:
//! `check` turns its syntax tree into a typed `Node` tree, `estimate` predicts that tree's cost, and `evaluate` runs it against a `Budget`.
//! `rules`, `admission` and `device` declare the variables of the three places where Kubernetes uses CEL.

mod access_check;
pub mod admission;
pub mod authentication;
pub mod authorization;
mod budget;
mod check;
mod compare;
pub mod device;
mod environment;
mod error;
mod estimate;
mod evaluate;
mod json;
mod library;
mod macros;
mod node;
mod parse;
mod pattern;
mod program;
mod resource_type;
pub mod rules;
mod schema;
mod scope;
pub mod shard;
#[cfg(test)]
mod tests;
mod time;
mod typing;
mod value;

pub use budget::Budget;
pub use environment::Environment;
pub use error::Error;
pub use parse::calls_method;
pub use program::Program;
pub use schema::Schema;
pub use scope::{Inputs, Scope, Variable};
pub use typing::Type;
pub use value::Value;
