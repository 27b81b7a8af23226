//! How a ReplicaSet is restored: its pods are left to its controller.

use crate::restore::{Dependents, RestoreHooks};

#[derive(Debug)]
pub(super) struct ReplicaSetRestore;

impl RestoreHooks for ReplicaSetRestore {
    fn dependents(&self, resource: &str) -> Dependents {
        match resource {
            "pods" => Dependents::Managed,
            _ => Dependents::Restored,
        }
    }
}
