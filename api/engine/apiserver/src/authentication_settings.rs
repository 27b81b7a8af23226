//! What authentication needs besides the token authenticators: the rules for anonymous requests and for a front proxy.

use http::HeaderName;
use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::AtomicI64;

#[derive(Debug, Default)]
pub struct AuthenticationSettings {
    /// Requests without credentials get 401, except on the routes for joining.
    pub refuses_anonymous: bool,
    /// Open to anonymous requests besides the health checks and `/version`, if the authorizers agree.
    pub anonymous_paths: Vec<String>,
    pub front_proxy: FrontProxyHeaders,
    pub memory: Memory,
}

/// What authentication keeps between requests.
#[derive(Debug, Default)]
pub struct Memory {
    /// When a failure was last logged.
    pub(crate) logged_ms: AtomicI64,
    /// Users whose last impersonation was allowed by the unconstrained verb.
    pub(crate) unconstrained_impersonators: Mutex<BTreeSet<String>>,
}

/// The `--requestheader-*` flags.
#[derive(Clone, Debug, Default)]
pub struct FrontProxyHeaders {
    /// Common names. Empty for any certificate of the front proxy's CA.
    pub allowed_names: Vec<String>,
    pub username: Vec<HeaderName>,
    pub uid: Vec<HeaderName>,
    pub group: Vec<HeaderName>,
    pub extra_prefixes: Vec<HeaderName>,
}
