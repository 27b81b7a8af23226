//! Structural schemas (KEP-2335): the OpenAPI schema of a custom resource, compiled for pruning, defaulting and validation.

mod defaults;
pub mod formats;
mod lists;
mod node;
mod numbers;
mod prune;
#[cfg(test)]
mod tests;
mod validate;

pub use node::{ERRORS_MAX, Node, join};
pub use numbers::go_number;
pub use prune::Pruned;
pub use validate::NO_PATH;
