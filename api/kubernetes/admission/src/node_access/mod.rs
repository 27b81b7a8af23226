//! The Node authorizer: what a kubelet may do through the API. It may read only the objects that its own pods refer to.

mod graph;
mod references;
#[cfg(test)]
mod tests;

pub use graph::{Graph, RESOURCES};

use encoding::go::go_quote;
use eventstore::Key;
use kinds::rbac::defaults;
use kinds::selector::FieldSelector;
use std::sync::LazyLock;
use types::access::{Access, Decision, Rule, User};

/// The name of the node that a user stands for. It is empty for the user `system:node:`.
pub fn node_name(user: &User) -> Option<&str> {
    let name = user.name.strip_prefix("system:node:");
    name.filter(|_| user.is_in("system:nodes"))
}

/// `is_related` tells whether the graph links the node to an object. It is called only if the decision depends on that.
pub fn decide(user: &User, access: &Access, is_related: &dyn Fn(&str, &Key) -> bool) -> Decision {
    let result = match node_name(user) {
        None => Err(String::new()),
        Some("") => Err(format!("unknown node for user {}", go_quote(&user.name))),
        Some(node) => Request {
            node,
            access,
            is_related,
        }
        .check(),
    };
    result.map_or_else(Decision::NoOpinion, |()| Decision::Allow(String::new()))
}

/// The error is the reason, which may be empty.
type Checked = Result<(), String>;

fn require(condition: bool, reason: &str) -> Checked {
    condition.then_some(()).ok_or_else(|| reason.to_owned())
}

struct Request<'a> {
    node: &'a str,
    access: &'a Access,
    is_related: &'a dyn Fn(&str, &Key) -> bool,
}

impl Request<'_> {
    fn check(&self) -> Checked {
        static RULES: LazyLock<Vec<Rule>> = LazyLock::new(|| defaults::rules_of("system:node"));
        let access = self.access;
        match (access.group.as_str(), access.resource.as_str()) {
            ("", "secrets" | "configmaps") => self.read_namespaced(),
            ("", "persistentvolumeclaims") if access.subresource == "status" => {
                require(
                    self.is(&["update", "patch"]),
                    "can only get/update/patch this type",
                )?;
                self.related()
            }
            ("", "persistentvolumeclaims" | "persistentvolumes")
            | ("resource.k8s.io", "resourceclaims")
            | ("storage.k8s.io", "volumeattachments") => {
                require(
                    self.is(&["get"]),
                    "can only get individual resources of this type",
                )?;
                require(access.subresource.is_empty(), "cannot get subresource")?;
                self.related()
            }
            ("", "serviceaccounts") => self.service_account(),
            ("", "nodes") => self.node_object(),
            ("", "pods") => self.pod(),
            ("coordination.k8s.io", "leases") => self.lease(),
            ("storage.k8s.io", "csinodes") => self.csi_node(),
            ("resource.k8s.io", "resourceslices") => self.resource_slice(),
            ("certificates.k8s.io", "podcertificaterequests") => self.certificate_request(),
            _ => require(RULES.iter().any(|rule| rule.allows(access)), ""),
        }
    }

    fn is(&self, verbs: &[&str]) -> bool {
        verbs.contains(&self.access.verb.as_str())
    }

    /// A create has no name yet; NodeRestriction checks the object's.
    fn is_own_or_new(&self) -> bool {
        self.is(&["create"]) || self.access.name == self.node
    }

    fn selects_own(&self) -> bool {
        let selector = FieldSelector::parse(&self.access.field_selector).unwrap_or_default();
        let mut terms = selector.terms.iter();
        terms.any(|term| term.equal && term.field == "spec.nodeName" && term.value == self.node)
    }

    fn related(&self) -> Checked {
        let Access {
            group,
            resource,
            namespace,
            name,
            ..
        } = self.access;
        require(!name.is_empty(), "No Object name found")?;
        let resource = match group.as_str() {
            "" => resource.clone(),
            group => format!("{group}/{resource}"),
        };
        let key = Key::new(resource.as_str(), namespace.as_str(), name.as_str());
        if (self.is_related)(self.node, &key) {
            Ok(())
        } else {
            Err(format!(
                "no relationship found between node '{}' and this object",
                self.node
            ))
        }
    }

    fn read_namespaced(&self) -> Checked {
        let access = self.access;
        require(
            self.is(&["get", "list", "watch"]),
            "can only read resources of this type",
        )?;
        require(access.subresource.is_empty(), "cannot read subresource")?;
        require(
            !access.namespace.is_empty(),
            "can only read namespaced object of this type",
        )?;
        self.related()
    }

    fn service_account(&self) -> Checked {
        let access = self.access;
        if self.is(&["get"]) && access.subresource.is_empty() {
            return self.read_namespaced();
        }
        require(
            self.is(&["create"]) && !access.name.is_empty(),
            "can only create tokens for individual service accounts",
        )?;
        require(
            access.subresource == "token",
            "can only create token subresource of serviceaccount",
        )?;
        self.related()
    }

    fn node_object(&self) -> Checked {
        let (node, access) = (self.node, self.access);
        match (access.subresource.as_str(), access.verb.as_str()) {
            ("", "create") | ("" | "status", "update" | "patch") => Ok(()),
            ("", "get" | "list" | "watch") => match access.name.as_str() {
                name if name == node => Ok(()),
                "" => Err(format!(
                    "node '{node}' cannot read all nodes, only its own Node object"
                )),
                name => Err(format!(
                    "node '{node}' cannot read '{name}', only its own Node object"
                )),
            },
            _ => Err(String::new()),
        }
    }

    fn pod(&self) -> Checked {
        match (self.access.subresource.as_str(), self.access.verb.as_str()) {
            ("", "list" | "watch") if self.selects_own() => Ok(()),
            ("", "list" | "watch") if self.access.name.is_empty() => {
                Err("can only list/watch pods with spec.nodeName field selector".into())
            }
            ("", "get" | "list" | "watch") => self.related(),
            ("", "create" | "delete") | ("status", "update" | "patch") | ("eviction", "create") => {
                Ok(())
            }
            _ => Err(String::new()),
        }
    }

    fn lease(&self) -> Checked {
        require(
            self.is(ON_ONE_OBJECT),
            "can only get, create, update, patch, or delete a node lease",
        )?;
        require(
            self.access.namespace == "kube-node-lease",
            r#"can only access leases in the "kube-node-lease" system namespace"#,
        )?;
        require(
            self.is_own_or_new(),
            "can only access node lease with the same name as the requesting node",
        )
    }

    fn csi_node(&self) -> Checked {
        require(
            self.access.subresource != "status",
            "CSINode status access requires CSIVolumeHealth feature",
        )?;
        require(
            self.access.subresource.is_empty(),
            "cannot authorize CSINode subresources",
        )?;
        require(
            self.is(ON_ONE_OBJECT),
            "can only get, create, update, patch, or delete a CSINode",
        )?;
        require(
            self.is_own_or_new(),
            "can only access CSINode with the same name as the requesting node",
        )
    }

    fn certificate_request(&self) -> Checked {
        require(
            self.access.subresource.is_empty(),
            "nodes may not access the status subresource of PodCertificateRequests",
        )?;
        match self.access.verb.as_str() {
            "create" => Ok(()),
            "get" => self.related(),
            "list" | "watch" => require(
                self.selects_own(),
                "can only list/watch podcertificaterequests with nodeName field selector",
            ),
            verb => Err(format!("nodes may not {verb} podcertificaterequests")),
        }
    }

    fn resource_slice(&self) -> Checked {
        require(
            self.access.subresource.is_empty(),
            "cannot authorize ResourceSlice subresources",
        )?;
        match self.access.verb.as_str() {
            "create" => Ok(()),
            "get" | "update" | "patch" | "delete" => self.related(),
            "list" | "watch" | "deletecollection" => require(
                self.selects_own(),
                "can only list/watch/deletecollection resourceslices with nodeName field selector",
            ),
            _ => Err("only the following verbs are allowed for a ResourceSlice: get, watch, list, create, update, patch, delete, deletecollection".into()),
        }
    }
}

const ON_ONE_OBJECT: &[&str] = &["get", "create", "update", "patch", "delete"];
