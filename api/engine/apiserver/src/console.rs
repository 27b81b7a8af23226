//! How the web console's files reach the listener.

use bytes::Bytes;
use http::{HeaderMap, Method, Response};

/// The binary implements this, so that a change of the console rebuilds neither the server nor the simulations.
pub trait Pages: std::fmt::Debug + Send + Sync {
    /// None if the path is not the console's.
    fn respond(&self, method: &Method, path: &str, headers: &HeaderMap) -> Option<Response<Bytes>>;
}
