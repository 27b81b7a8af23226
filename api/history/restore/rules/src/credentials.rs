//! The objects that authenticate somebody to the cluster. Deleting one revokes it.

use eventstore::Key;
use serde_json::Value;
use types::json::text;

pub const ACCOUNT_TOKEN: &str = "service account token";

/// What kind of credential the object is. It may be sealed.
pub fn describe(key: &Key, object: &Value) -> Option<&'static str> {
    match (&*key.resource, text(&object["type"])) {
        ("secrets", "bootstrap.kubernetes.io/token") => Some("bootstrap token"),
        ("secrets", "kubernetes.io/service-account-token") => Some(ACCOUNT_TOKEN),
        _ => None,
    }
}
