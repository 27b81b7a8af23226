//! Authentication, authorization, admission, encryption and audit.

mod certificates;
mod history;
mod secrets;
mod tokens;
mod webhooks;
