//! The authenticated user of a request.

use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct User {
    pub name: String,
    pub uid: String,
    pub groups: Vec<String>,
    pub extra: BTreeMap<String, Vec<String>>,
    /// Who really asks, when `name` is impersonated.
    pub impersonator: Option<String>,
}

impl User {
    /// The key in `extra` that identifies the certificate or token.
    pub const CREDENTIAL_ID: &str = "authentication.kubernetes.io/credential-id";

    /// The group that no authorizer is asked about.
    pub const MASTERS: &str = "system:masters";

    /// Whether the credential itself is of `system:masters`. Any cluster administrator can impersonate that group.
    pub fn is_master_by_credential(&self) -> bool {
        self.is_in(Self::MASTERS) && self.impersonator.is_none()
    }

    /// The id of the certificate or token that authenticated the user, if it has one.
    pub fn credential_id(&self) -> Option<&str> {
        let ids = self.extra.get(Self::CREDENTIAL_ID)?;
        ids.first().map(String::as_str)
    }

    pub fn is_in(&self, group: &str) -> bool {
        self.groups.iter().any(|one| one == group)
    }

    /// Whose share of a server's capacity the user's requests take. A namespace's service accounts have one together, because its team
    /// can create any number of them.
    pub fn share_holder(&self) -> &str {
        match self.name.rsplit_once(':') {
            Some((namespace, _)) if namespace.starts_with("system:serviceaccount:") => namespace,
            _ => &self.name,
        }
    }

    /// `userInfo` of reviews.
    pub fn to_value(&self) -> Value {
        let mut info = Map::new();
        info.insert("username".into(), json!(self.name));
        if !self.uid.is_empty() {
            info.insert("uid".into(), json!(self.uid));
        }
        if !self.groups.is_empty() {
            info.insert("groups".into(), json!(self.groups));
        }
        if !self.extra.is_empty() {
            info.insert("extra".into(), json!(self.extra));
        }
        Value::Object(info)
    }
}
