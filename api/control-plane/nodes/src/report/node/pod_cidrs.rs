//! The pod CIDRs that an agent brings to a new Node. They are kept, so that its pods keep their addresses, unless another Node has
//! taken one while this Node did not exist. The Node is then created without any, and gets new ones like every other new Node.

use eventstore::View;
use ipnet::IpNet;
use serde_json::Value;
use types::json::{ensure_map, items, text};

use super::{NODES, labels};

pub(super) struct Conflict {
    brought: IpNet,
    taken: IpNet,
    holder: String,
}

impl Conflict {
    /// The first overlap of the ranges in `spec` with those of a stored Node. A simulated node has no traffic, and takes no range.
    pub fn find(view: &View, spec: &Value) -> Option<Self> {
        let ranges = ranges_of(spec);
        if ranges.is_empty() {
            return None;
        }

        for object in view.list(NODES, None) {
            let node = object.to_value();
            if node["metadata"]["labels"][labels::SIMULATED] == "true" {
                continue;
            }
            for taken in ranges_of(&node["spec"]) {
                let overlaps = |own: &&IpNet| own.contains(&taken) || taken.contains(*own);
                if let Some(brought) = ranges.iter().find(overlaps) {
                    return Some(Self {
                        brought: *brought,
                        taken,
                        holder: object.key.name.to_string(),
                    });
                }
            }
        }
        None
    }

    pub fn message(&self) -> String {
        format!(
            "The agent's pod CIDR {} overlaps {} of node {}, so this node gets a new one. Pods with addresses in the old range must be restarted.",
            self.brought, self.taken, self.holder
        )
    }
}

/// Removes the ranges of both families, because a Node's pod CIDRs can be set only once.
pub(super) fn remove(spec: &mut Value) {
    let spec = ensure_map(spec);
    spec.shift_remove("podCIDR");
    spec.shift_remove("podCIDRs");
}

/// Defaulting copies `podCIDR` to `podCIDRs`.
fn ranges_of(spec: &Value) -> Vec<IpNet> {
    let ranges = items(&spec["podCIDRs"]).iter();
    ranges
        .filter_map(|range| text(range).parse().ok())
        .collect()
}
