//! What a request passes before it reaches a handler: authentication, then authorization.

pub mod actor;
pub(crate) mod authentication;
pub(crate) mod authorization;
