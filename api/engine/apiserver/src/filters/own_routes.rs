//! Reckon's own routes as RBAC resources in the group `reckon.dev`: the one table from method and path to what must be allowed.
//!
//! A row only opens a route. The history routes, restore and apply also authorize each object that they show or write.

use crate::request::Query;
use crate::request::request_info::RequestInfo;
use protocol::routes::PREFIX;
use types::access::Access;

pub const GROUP: &str = "reckon.dev";

/// The history of the objects that the caller may read.
pub const HISTORY: &str = "history";
/// The history of all objects, also of those that the caller may not read.
pub const ALL_HISTORY: &str = "history/all";
/// The values of Secrets in history.
pub const SECRET_HISTORY: &str = "history/secrets";
pub const RESTORES: &str = "restores";

pub struct Route {
    pub method: &'static str,
    /// Below [`PREFIX`]. A segment `*` matches a name, which `resourceNames` can restrict.
    pub path: &'static str,
    pub needs: Needs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// A verb on a resource, at the cluster scope.
    Cluster(&'static str, &'static str),
    /// The same in the namespace that the query names, or at the cluster scope if it names none.
    Namespaced(&'static str, &'static str),
    /// What discovery needs, which every authenticated user has by default.
    Discovery,
    /// The path itself, as a non-resource request.
    Path,
    Administrator,
}

const fn route(method: &'static str, path: &'static str, needs: Needs) -> Route {
    Route {
        method,
        path,
        needs,
    }
}

use Needs::{Administrator, Cluster, Discovery, Namespaced, Path};

#[rustfmt::skip]
pub const ROUTES: &[Route] = &[
    route("GET", "history", Namespaced("get", HISTORY)),
    route("GET", "changes", Namespaced("get", HISTORY)),
    route("GET", "objects", Namespaced("get", HISTORY)),
    route("GET", "yaml", Namespaced("get", HISTORY)),
    route("GET", "node-requests", Namespaced("get", HISTORY)),
    route("GET", "why", Namespaced("get", HISTORY)),
    route("GET", "faults", Namespaced("get", HISTORY)),
    route("GET", "health", Namespaced("get", HISTORY)),
    route("GET", "rights", Namespaced("get", HISTORY)),
    // It names the bindings of every namespace, and every certificate.
    route("GET", "holders", Cluster("get", ALL_HISTORY)),
    route("POST", "plan", Namespaced("create", "plans")),
    route("GET", "effects", Namespaced("get", HISTORY)),
    route("GET", "diff", Namespaced("get", HISTORY)),
    route("GET", "blame", Namespaced("get", HISTORY)),
    route("GET", "replay", Namespaced("get", "replays")),
    route("GET", "events", Cluster("get", ALL_HISTORY)),
    route("GET", "chain", Cluster("get", ALL_HISTORY)),
    route("GET", "resource", Discovery),
    route("GET", "revision", Discovery),
    route("GET", "openapi.json", Discovery),
    route("POST", "apply", Namespaced("create", "applies")),
    route("POST", "restore", Namespaced("create", RESTORES)),
    // Uploaded objects have never passed this cluster's admission, and a restore does not mutate them.
    route("POST", "restore/upload", Administrator),
    route("GET", "backup/base", Cluster("get", "backups")),
    route("GET", "backup/events", Cluster("get", "backups")),
    route("GET", "backup/keys", Cluster("get", "backups")),
    route("GET", "backup/recovery", Cluster("get", "backups")),
    // The holder of that key gets the CA's key from any backup.
    route("POST", "recovery-key", Administrator),
    route("GET", "retention", Cluster("get", "retention")),
    route("POST", "retention", Cluster("update", "retention")),
    // It names every namespace and user.
    route("GET", "usage", Cluster("get", ALL_HISTORY)),
    route("GET", "holds", Cluster("list", "holds")),
    route("POST", "holds", Cluster("create", "holds")),
    route("DELETE", "holds/*", Cluster("delete", "holds")),
    // A step changes which tokens and certificates are valid.
    route("POST", "clock", Administrator),
    route("POST", "source-audit", Cluster("create", "source-audit")),
    route("POST", "source-admission", Cluster("create", "source-admission")),
    route("GET", "status", Cluster("get", "status")),
    route("GET", "verify", Cluster("get", "verifications")),
    route("GET", "checkpoint", Cluster("get", "checkpoints")),
    route("GET", "members", Cluster("list", "members")),
    route("POST", "members", Cluster("create", "members")),
    route("POST", "members/transfer-leader", Cluster("update", "members/leader")),
    route("GET", "members/*/history", Cluster("get", "members/history")),
    route("POST", "members/*/promote", Cluster("update", "members")),
    route("POST", "members/*/remove", Cluster("delete", "members")),
    route("GET", "upgrade", Cluster("get", "status")),
    // It cannot be undone.
    route("POST", "upgrade/finish", Administrator),
    route("GET", "tokens", Cluster("list", "tokens")),
    route("POST", "tokens", Cluster("create", "tokens")),
    route("DELETE", "tokens/*", Cluster("delete", "tokens")),
    route("POST", "certificates", Cluster("create", "certificates")),
    route("GET", "token-keys", Cluster("list", "token-keys")),
    route("POST", "token-keys/rotate", Cluster("update", "token-keys")),
    route("DELETE", "token-keys/*", Cluster("delete", "token-keys")),
    route("GET", "revocations", Cluster("list", "revocations")),
    route("POST", "revocations", Cluster("create", "revocations")),
    route("GET", "encryption", Cluster("get", "encryption")),
    route("POST", "encryption/enable", Cluster("update", "encryption")),
    route("POST", "encryption/rotate", Cluster("update", "encryption")),
    route("POST", "shred", Cluster("create", "shreds")),
    route("GET", "ca", Path),
    route("POST", "join", Path),
    route("GET", "servers", Path),
];

/// Only a rule for every verb, resource and group allows this.
pub fn administrator() -> Access {
    Access::to("*", "*", "*", "", "")
}

/// A verb on one of Reckon's own resources. An empty namespace is the cluster scope.
pub fn own(verb: &str, resource: &str, namespace: &str) -> Access {
    Access {
        version: "v1".to_owned(),
        ..Access::to(verb, GROUP, resource, namespace, "")
    }
}

/// What a request for one of Reckon's own routes asks to do. None if it is authorized as any other request.
pub(crate) fn access(method: &str, info: &RequestInfo, query: &Query) -> Option<Access> {
    if !info.path.starts_with("/reckon/") {
        return None;
    }
    let path = info.path.strip_prefix(PREFIX).unwrap_or_default();
    let mut rows = ROUTES.iter().filter(|row| row.method == method);
    let found = rows.find_map(|row| Some((row.needs, row.name_in(path)?)));
    let (needs, name) = found.unwrap_or((Administrator, ""));
    Some(match needs {
        Cluster(verb, resource) => Access {
            name: name.to_owned(),
            ..own(verb, resource, "")
        },
        Namespaced(verb, resource) => own(verb, resource, namespace_of(query)),
        Discovery => Access {
            verb: "get".to_owned(),
            path: "/api".to_owned(),
            ..Access::default()
        },
        Path => return None,
        Administrator => administrator(),
    })
}

/// The namespace that a query is about. As in the Kubernetes API, a Namespace counts as being in itself.
pub fn namespace_of(query: &Query) -> &str {
    match (query.text("namespace"), query.text("resource")) {
        ("", "namespaces") => query.text("name"),
        (namespace, _) => namespace,
    }
}

impl Route {
    /// What `*` matches in a path below the prefix; empty if the row has none. None if the path is not this row's.
    fn name_in<'a>(&self, path: &'a str) -> Option<&'a str> {
        let Some((before, after)) = self.path.split_once('*') else {
            return (self.path == path).then_some("");
        };
        let name = path.strip_prefix(before)?.strip_suffix(after)?;
        (!name.is_empty() && !name.contains('/')).then_some(name)
    }
}

#[cfg(test)]
mod tests;
