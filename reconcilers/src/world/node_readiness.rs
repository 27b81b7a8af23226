//! Which nodes are ready, and whether so many are not that the fault is more likely between them and the servers.
//!
//! The thresholds are those of Kubernetes' node lifecycle controller, applied to the whole cluster instead of each zone.

use super::CachedObject;
use eventstore::{Session, Text};
use imbl::OrdSet;

/// A node with this label counts neither way.
const EXCLUDE_LABEL: &str = "node.kubernetes.io/exclude-disruption";
const OUTAGE_PERCENT: usize = 55;
const OUTAGE_NODES: usize = 3;

/// A node that has never reported its condition Ready is in neither set.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeReadiness {
    ready: OrdSet<Text>,
    unready: OrdSet<Text>,
}

impl NodeReadiness {
    /// A lost session counts at once, before the Node's conditions say so.
    pub(super) fn update(
        &mut self,
        name: &Text,
        cached: Option<&CachedObject>,
        session: Option<&Session>,
    ) {
        self.ready.remove(name);
        self.unready.remove(name);
        let counted = cached.filter(|cached| !cached.meta.labels.contains_key(EXCLUDE_LABEL));
        let Some(node) = counted.and_then(CachedObject::node) else {
            return;
        };
        let lost = session.is_some_and(|session| session.lost.is_some());
        match (lost, node.ready.as_deref()) {
            (false, None) => None,
            (false, Some("True")) => self.ready.insert(name.clone()),
            (true, _) | (false, Some(_)) => self.unready.insert(name.clone()),
        };
    }

    /// No node is ready, or at least three and at least 55 % are not. Nothing is evicted for a node's health meanwhile.
    pub fn outage(&self) -> bool {
        let (ready, unready) = (self.ready.len(), self.unready.len());
        let most = unready >= OUTAGE_NODES && unready * 100 >= (ready + unready) * OUTAGE_PERCENT;
        most || (ready == 0 && unready > 0)
    }

    pub fn ready(&self) -> impl Iterator<Item = &Text> {
        self.ready.iter()
    }
}
