//! What a request passes before it reaches a handler: authentication, then authorization.

pub mod actor;
pub(crate) mod audit;
pub(crate) mod authentication;
pub mod authorization;
mod front_proxy;
mod impersonation;
pub(crate) mod measure;
pub mod mirror;
pub mod own_routes;
pub(crate) mod past;
pub mod removed_values;
pub(crate) mod requester;
pub mod revoked;
pub mod settings;

pub use crate::bearer;
pub use authentication::authenticate;
