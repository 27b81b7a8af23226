//! The web console: its files, which `build.rs` bundles from `ui/`, and the rules for serving them. See docs/reference/console.md.
//!
//! `site` answers requests for the files, on a server and in `reckon console`. `loopback` decides what that command relays to the cluster.

pub mod loopback;
mod site;

pub use site::{Provider, Site};

use http::header::AsHeaderName;
use http::{HeaderMap, HeaderValue};

/// Empty if the header is absent or is not ASCII.
fn header_text(headers: &HeaderMap, name: impl AsHeaderName) -> &str {
    let value = headers.get(name).map(HeaderValue::to_str);
    value.and_then(Result::ok).unwrap_or_default()
}
