//! Authentication, authorization, admission, encryption and audit.

mod certificates;
mod history;
mod tokens;
mod webhooks;
