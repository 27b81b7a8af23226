//! What `status` and `doctor` say about a mirror's source.

use std::collections::BTreeSet;

use protocol::MirrorStatus;

const MAX_NAMED: usize = 5;

pub fn list(names: &BTreeSet<String>) -> String {
    let first = Vec::from_iter(names.iter().take(MAX_NAMED).cloned()).join(", ");
    if names.len() > MAX_NAMED {
        format!("{first} and {} more", names.len() - MAX_NAMED)
    } else {
        first
    }
}

/// The source, the scope, and the parts that are behind.
pub fn recording(mirror: &MirrorStatus) -> Vec<String> {
    let behind = mirror
        .gaps
        .iter()
        .filter(|it| it.to.is_none())
        .flat_map(|it| it.resources.clone())
        .collect();
    let lists = [
        ("Namespaces", &mirror.namespaces),
        ("Excluded namespaces", &mirror.excluded_namespaces),
        ("Excluded or not readable", &mirror.unrecorded),
        ("Not up to date", &behind),
    ];
    let lists = lists
        .into_iter()
        .filter(|(_, names)| !names.is_empty())
        .map(|(label, names)| format!("{label}: {}.", list(names)));
    [format!("This is a mirror of {}.", mirror.source)]
        .into_iter()
        .chain(lists)
        .collect()
}

/// One line for each sort of record that has arrived.
pub fn authors(mirror: &MirrorStatus) -> Vec<String> {
    [
        ("Audit records", mirror.audit),
        ("Admission reviews", mirror.admission),
    ]
    .into_iter()
    .filter(|(_, it)| it.read + it.unreadable + it.refused > 0)
    .map(|(label, it)| {
        let refused = (it.refused > 0).then(|| {
            format!(
                " {} calls were refused, so their changes may lack authors.",
                it.refused
            )
        });
        format!(
            "{label} since the start: {} read, {} matched, {} unreadable.{}",
            it.read,
            it.matched,
            it.unreadable,
            refused.unwrap_or_default()
        )
    })
    .collect()
}
