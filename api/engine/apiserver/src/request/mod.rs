//! Parses a request: its path, query, options, content types and caller.

pub(crate) mod caller;
pub(crate) mod context;
pub(crate) mod facts;
pub mod headers;
pub mod limits;
pub(crate) mod negotiate;
mod on_authenticated;
pub(crate) mod options;
pub(crate) mod query;
pub(crate) mod request_info;
pub(crate) mod selection;

pub use caller::{Caller, ClientCertificate, Credential};
pub use context::{RequestContext, Target};
pub use on_authenticated::OnAuthenticated;
pub use options::duration;
pub use query::Query;
pub use types::access::User;
