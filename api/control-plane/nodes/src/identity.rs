//! The nodes that an agent's certificate may act for.

use security::authority::{NODE_USER_PREFIX, NODES_GROUP, SIMULATED_NODES_GROUP};

/// Who an agent's certificate says it is. The listener puts it into the request's extensions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentIdentity {
    pub common_name: String,
    pub organizations: Vec<String>,
}

impl AgentIdentity {
    /// The node that the certificate belongs to.
    pub(super) fn node(&self) -> Option<&str> {
        let node = self.common_name.strip_prefix(NODE_USER_PREFIX)?;
        self.may_be(node, false).then_some(node)
    }

    /// Whether it may open a session for this node.
    pub(super) fn may_be(&self, node: &str, simulated: bool) -> bool {
        let has = |group: &str| {
            self.organizations
                .iter()
                .any(|organization| organization == group)
        };
        let own = has(NODES_GROUP) && self.common_name.strip_prefix(NODE_USER_PREFIX) == Some(node);
        !node.is_empty() && (own || (simulated && has(SIMULATED_NODES_GROUP)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_open_their_own_sessions() {
        for (common_name, organization, node, simulated, may) in [
            ("system:node:a", "system:nodes", "a", false, true),
            ("system:node:a", "system:nodes", "b", false, false),
            ("system:node:", "system:nodes", "", false, false),
            ("a", "system:nodes", "a", false, false),
            ("system:node:a", "system:masters", "a", false, false),
            ("simulator", "system:simulated-nodes", "n7", true, true),
            ("simulator", "system:simulated-nodes", "n7", false, false),
        ] {
            let identity = AgentIdentity {
                common_name: common_name.to_owned(),
                organizations: vec![organization.to_owned()],
            };
            assert_eq!(
                identity.may_be(node, simulated),
                may,
                "{common_name} {organization} {node} {simulated}"
            );
        }
    }
}
