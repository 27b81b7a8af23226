//! The credentials that a server presents to admission webhooks: the users of a kubeconfig file, each named after the hosts it is for.

use super::{Credentials, kubeconfig};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use types::json::{items, text};

#[derive(Default)]
pub struct WebhookUsers {
    by_name: BTreeMap<String, Arc<Credentials>>,
    /// The user of the current context.
    fallback: String,
}

impl WebhookUsers {
    pub(crate) fn read(path: &Path) -> Result<Self, String> {
        let (file, folder) = (kubeconfig::document(path)?, path.parent().unwrap_or(path));
        let mut by_name = BTreeMap::new();
        for entry in items(&file["users"]) {
            let name = text(&entry["name"]);
            let in_user = |why| format!("user {name:?}: {why}");
            let user =
                kubeconfig::credentials(&Value::Null, &entry["user"], folder).map_err(in_user)?;
            user.identity().and(user.authorization()).map_err(in_user)?;
            by_name.insert(name.to_owned(), Arc::new(user));
        }
        let context = kubeconfig::entry(&file, "context", text(&file["current-context"]))?;
        Ok(Self {
            by_name,
            fallback: text(&context["user"]).to_owned(),
        })
    }

    /// The most specific user for `HOST` or `HOST:PORT`.
    pub fn find(&self, authority: &str) -> Option<&Arc<Credentials>> {
        let mut names = names(authority).into_iter().chain([self.fallback.clone()]);
        names.find_map(|name| self.by_name.get(&name))
    }
}

/// A name without a port is for port 443.
fn names(authority: &str) -> Vec<String> {
    let host = authority.trim_suffix(":443");
    let has_port = host.contains(':') && !host.ends_with(']');
    let mut names = Vec::new();
    for target in (!has_port)
        .then(|| format!("{host}:443"))
        .into_iter()
        .chain([host.to_owned()])
    {
        names.push(target.clone());
        names.extend(
            target
                .match_indices('.')
                .map(|(at, _)| format!("*{}", &target[at..])),
        );
    }
    names.push("*".to_owned());
    names
}

#[cfg(test)]
mod tests {
    #[test]
    fn specific_names_come_first() {
        for (authority, expected) in [
            ("a.b.svc:8443", "a.b.svc:8443 *.b.svc:8443 *.svc:8443 *"),
            ("a.svc:443", "a.svc:443 *.svc:443 a.svc *.svc *"),
            ("[::1]", "[::1]:443 [::1] *"),
        ] {
            assert_eq!(super::names(authority).join(" "), expected);
        }
    }
}
