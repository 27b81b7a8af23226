//! What a request passes before it reaches a handler: authentication, then authorization.

pub mod actor;
pub(crate) mod authentication;
pub mod authorization;
pub mod bearer;
pub(crate) mod requester;
