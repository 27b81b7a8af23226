//! Outbound HTTP: hyper-util's pooling [`Client`] over connections that the caller opens, and the choice of a [`proxy`] for them.

mod client;
pub mod proxy;

pub use client::{Client, Connection};

use std::error::Error;

/// An error with its causes, because hyper's own texts only name the step that failed.
fn describe(error: &(dyn Error + 'static)) -> String {
    let chain = std::iter::successors(Some(error), |error| (*error).source());
    Vec::from_iter(chain.map(ToString::to_string)).join(": ")
}
