//! VolumeZone: a pod runs only in the zones and regions that the labels of its bound volumes name.

use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Cycle, Helped, Plugin, PreFilter, Unfit, Wake};
use crate::storage::Claim;
use crate::world::{Pod, resource};
use eventstore::Text;

const ZONE: &str = "topology.kubernetes.io/zone";
const REGION: &str = "topology.kubernetes.io/region";

/// Each label of a volume, with the label that a node may have in its place.
const LABELS: [(&str, &str); 4] = [
    ("failure-domain.beta.kubernetes.io/zone", ZONE),
    ("failure-domain.beta.kubernetes.io/region", REGION),
    (ZONE, ZONE),
    (REGION, REGION),
];

/// Separates the zones of a volume that is in several.
const SEPARATOR: &str = "__";

#[derive(Clone, Debug, Default)]
pub struct VolumeZone {
    /// For each such label of the current pod's volumes: the row of `LABELS`, and the value.
    required: Vec<((&'static str, &'static str), Text)>,
}

impl Plugin for VolumeZone {
    fn name(&self) -> &'static str {
        "VolumeZone"
    }

    fn concerns(&self, pod: &Pod) -> bool {
        !pod.claims.is_empty()
    }

    fn wakes(&self) -> Vec<Wake> {
        vec![Wake {
            resource: resource::PERSISTENT_VOLUMES,
            helps: |delta, _| {
                if delta.labels_changed() {
                    Helped::Concerned
                } else {
                    Helped::Nobody
                }
            },
        }]
    }

    /// VolumeBinding reports the claims and volumes that are missing.
    fn pre_filter(&mut self, cycle: &Cycle<'_>) -> PreFilter {
        self.required.clear();
        for named in &cycle.pod.claims {
            let claim = Claim::get(cycle.world, &named.key(&cycle.cached.object.key));
            let Some(volume) = claim.and_then(|claim| cycle.world.get(&claim.volume_key()?)) else {
                continue;
            };
            for row in LABELS {
                // As in Kubernetes, a malformed list is ignored.
                let zones = volume.meta.labels.get(row.0);
                let zones = zones.filter(|zones| !zones.split(SEPARATOR).any(str::is_empty));
                self.required
                    .extend(zones.map(|zones| (row, zones.clone())));
            }
        }
        if self.required.is_empty() {
            PreFilter::Skip
        } else {
            PreFilter::Run
        }
    }

    fn filter(&self, _: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        let labels = &node.cached.meta.labels;
        let is_in_all = self.required.iter().all(|((label, successor), zones)| {
            let own = labels.get(*label).or_else(|| labels.get(*successor));
            own.is_some_and(|own| zones.split(SEPARATOR).any(|zone| zone == own))
        });
        // The nodes of a cluster with one zone often have no such label.
        if is_in_all || LABELS.iter().all(|(label, _)| !labels.contains_key(*label)) {
            return Ok(());
        }
        Err(Unfit::unresolvable("node(s) had no available volume zone"))
    }
}
