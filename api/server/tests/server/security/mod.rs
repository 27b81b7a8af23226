//! Authentication, authorization, admission, audit and encryption on whole servers.

mod rbac;
