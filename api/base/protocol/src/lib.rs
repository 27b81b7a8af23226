//! Reckon's own API under `/reckon/v1/`: its requests, answers and routes, and the OpenAPI document that is generated from them.
//!
//! Releases talk to each other, so a field keeps its name, type and meaning. Answers tolerate unknown fields and values, and the absence
//! of what an earlier release did not send. Requests omit unset fields, because servers refuse unknown ones. `Option<Option<_>>` is a
//! field that is absent in some answers and null in others.

#![warn(missing_docs)]

mod access;
mod apply;
mod causes;
mod certificates;
mod clock;
mod compare;
mod coverage;
mod credentials;
mod diagnosis;
mod encryption;
mod event;
mod gitops;
mod history;
mod join;
mod json;
mod members;
mod mirror;
pub mod moment;
mod node_requests;
mod objects;
mod open_enum;
pub mod openapi;
mod plan;
mod recovery;
mod replay;
mod restore;
mod retention;
mod retention_policy;
pub mod retention_syntax;
pub mod routes;
mod shell;
mod status;
mod unseen;
mod upgrade;
mod verify;

pub use access::*;
pub use apply::*;
pub use causes::*;
pub use certificates::*;
pub use clock::*;
pub use compare::*;
pub use coverage::*;
pub use credentials::*;
pub use diagnosis::*;
pub use encryption::*;
pub use event::*;
pub use gitops::*;
pub use history::*;
pub use join::*;
pub use json::{Received, to_json, to_line};
pub use members::*;
pub use mirror::*;
pub use node_requests::*;
pub use objects::*;
pub use plan::*;
pub use recovery::*;
pub use replay::*;
pub use restore::*;
pub use retention::*;
pub use retention_policy::*;
pub use shell::{is_invisible, shell_quote};
pub use status::*;
pub use unseen::*;
pub use upgrade::*;
pub use verify::*;
