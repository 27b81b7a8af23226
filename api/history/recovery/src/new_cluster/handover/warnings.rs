//! What `reckon status` says of the records: the removed pods that may still run, and the nodes for which new pods wait.

use eventstore::{Time, View};

use super::{Handover, NodeHandover, awaited_nodes};

/// The nodes that get a warning of their own, and the names in one warning.
const MAX_NAMED: usize = 20;

/// Empty unless the cluster was recovered, and has not taken over all its nodes.
pub fn all(view: &View, now: Time) -> Vec<String> {
    let with_pods = NodeHandover::all(view).filter(|(_, record)| !record.pods.is_empty());
    let mut warnings = Vec::from_iter(with_pods.map(|(node, record)| of_pods(&node, &record)));
    if warnings.len() > MAX_NAMED {
        let others = warnings.len() - MAX_NAMED;
        warnings.truncate(MAX_NAMED);
        warnings.push(format!(
            "after the recovery, removed pods may also run on {others} other nodes"
        ));
    }

    let awaited = awaited_nodes(view);
    if let Some(handover) = Handover::read(view)
        && now.ms() < handover.deadline_ms
        && !awaited.is_empty()
    {
        warnings.push(format!(
            "after the recovery, these nodes have not said what they run: {}. Until they do, or until {}, no pod with a claim or a \
             StatefulSet's identity starts on another node",
            some_of(&awaited),
            Time::from_ms(handover.deadline_ms)
        ));
    }
    warnings
}

fn of_pods(node: &str, record: &NodeHandover) -> String {
    let paths = record.pods.iter();
    let paths = Vec::from_iter(paths.map(|pod| format!("{}/{}", pod.namespace, pod.name)));
    let pods = some_of(&paths);

    if record.is_reported {
        return format!("after the recovery, these removed pods still run on node {node}: {pods}");
    }
    let mut warning = format!(
        "after the recovery, these removed pods may still run on node {node}, which has not said what it runs: {pods}"
    );
    if record.had_node {
        warning += &format!(". Only if that machine is off: kubectl delete node {node}");
    }
    warning
}

/// The first [`MAX_NAMED`] names, and the number of the others.
pub fn some_of(names: &[String]) -> String {
    if names.len() <= MAX_NAMED {
        return names.join(", ");
    }
    let others = names.len() - MAX_NAMED;
    format!("{} and {others} more", names[..MAX_NAMED].join(", "))
}
