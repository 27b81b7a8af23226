//! Authentication, authorization, admission, audit and encryption on whole servers.

mod authn;
mod policies;
mod rbac;
mod secrets;
mod webhooks;
