//! Who asks for what: the terms that authentication, authorization, admission and audit share.

mod request;
mod requester;
mod rule;
mod user;

pub use request::Access;
pub use requester::{Decision, Requester};
pub use rule::{HeldRules, Rule};
pub use user::User;
