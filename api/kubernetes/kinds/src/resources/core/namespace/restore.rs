//! How a Namespace is restored: before the objects in it, and a system namespace is never deleted.

use super::SYSTEM_NAMESPACES;
use crate::restore::{RestoreHooks, RestoreOrder};

#[derive(Debug)]
pub(super) struct NamespaceRestore;

impl RestoreHooks for NamespaceRestore {
    fn order(&self) -> RestoreOrder {
        RestoreOrder::First
    }

    /// Bootstrap would create it again at once, but empty.
    fn is_permanent(&self, name: &str) -> bool {
        SYSTEM_NAMESPACES.contains(&name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_system_namespaces_are_permanent() {
        let rows = [
            ("default", true),
            ("kube-system", true),
            ("kube-public", true),
            ("kube-node-lease", true),
            ("kube-flannel", false),
        ];
        for (name, expected) in rows {
            assert_eq!(NamespaceRestore.is_permanent(name), expected, "{name}");
        }
    }
}
