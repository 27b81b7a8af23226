//! Reads request headers.

use http::HeaderMap;
use http::header::AsHeaderName;

/// A header's text; `""` for none.
pub fn text(headers: &HeaderMap, name: impl AsHeaderName) -> String {
    headers
        .get(name)
        .map_or_default(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
}
