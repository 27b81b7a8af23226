//! The `continue` token of a paged list.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use serde_json::json;
use types::error::StatusError;

/// Where the next page starts. Opaque to clients.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ContinueToken {
    pub v: String,
    /// The revision of all pages.
    pub rv: u64,
    /// (namespace, name) of the last object shown.
    pub start: (String, String),
    /// How many objects follow it, if that is known. Counting them again in the past would read each from disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining: Option<usize>,
}

impl ContinueToken {
    pub const VERSION: &str = "reckon/1";
    /// As `rv`: the present. No list is read at revision 0.
    pub const LATEST: u64 = 0;

    pub fn print(&self) -> String {
        let json = json!(self).to_string();
        URL_SAFE_NO_PAD.encode(json)
    }

    pub fn read(text: &str) -> Result<Self, StatusError> {
        let invalid = |why: String| {
            StatusError::bad_request(format!(
                "invalid continue token: continue key is not valid: {why}"
            ))
        };
        let bytes = URL_SAFE_NO_PAD
            .decode(text)
            .map_err(|error| invalid(error.to_string()))?;
        let token: Self =
            serde_json::from_slice(&bytes).map_err(|error| invalid(error.to_string()))?;
        if token.v == Self::VERSION {
            Ok(token)
        } else {
            Err(invalid(format!(
                "server does not recognize this encoded version {:?}",
                token.v
            )))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn continue_tokens_come_back_or_are_refused() {
        let token = ContinueToken {
            v: ContinueToken::VERSION.into(),
            rv: 42,
            start: ("a".into(), "b\"/c".into()),
            remaining: Some(7),
        };
        assert_eq!(ContinueToken::read(&token.print()), Ok(token));
        let other = URL_SAFE_NO_PAD.encode(r#"{"v":"meta.k8s.io/v1","rv":1,"start":["a","b"]}"#);
        for bad in ["garbage", "%%", "e30", other.as_str()] {
            let error = ContinueToken::read(bad).unwrap_err();
            assert_eq!(
                (
                    error.code,
                    error.message.starts_with("invalid continue token: ")
                ),
                (400, true),
                "{bad}"
            );
        }
    }
}
