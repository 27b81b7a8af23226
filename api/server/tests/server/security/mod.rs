//! Authentication, authorization, admission, audit and encryption on whole servers.

mod authn;
mod rbac;
mod webhooks;
