//! The status' warning about agents of releases before 0.6.
//!
//! They are served all the same, because the pods of a refused agent would be replaced while they still run.

use eventstore::{Object, View};
use types::json::text;

/// What the `kubeletVersion` of such an agent contains. Release 0.2 calls itself 0.1.0.
const UNSUPPORTED: [&str; 4] = [
    "-reckon-0.1.",
    "-reckon-0.3.",
    "-reckon-0.4.",
    "-reckon-0.5.",
];
const NAMES_MAX: usize = 10;

pub(crate) fn warning(view: &View) -> Option<String> {
    let nodes = view
        .list("nodes", None)
        .filter(|node| has_unsupported_agent(node));
    let names = Vec::from_iter(nodes.map(|node| &*node.key.name));
    if names.is_empty() {
        return None;
    }

    let (listed, others) = names.split_at(names.len().min(NAMES_MAX));
    let mut warning = format!(
        "agents before 0.6 are unsupported, although their pods keep running; upgrade the agent on {}",
        listed.join(", ")
    );
    if !others.is_empty() {
        warning += &format!(" and {} more", others.len());
    }
    Some(warning)
}

fn has_unsupported_agent(node: &Object) -> bool {
    let has_version = |text: &str| UNSUPPORTED.iter().any(|version| text.contains(version));

    // The search of the bytes comes first, because decoding every Node would be slow.
    str::from_utf8(&node.bytes).is_ok_and(has_version)
        && has_version(text(
            &node.to_value()["status"]["nodeInfo"]["kubeletVersion"],
        ))
}
