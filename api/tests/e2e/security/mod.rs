//! Authentication, authorization, admission, encryption and audit.

mod certificates;
mod history;
mod masks;
mod secrets;
mod token_cost;
mod tokens;
pub mod webhooks;
