//! The holds that are in force at the end of an archive.

use crate::locate::envelopes;
use crate::{Archive, ArchiveError, Chains};
use eventstore::{EventKind, Text};
use std::collections::BTreeMap;

/// Each hold's name and revision. The planner writes no base after a held revision, so the events since the newest base have them all.
pub(super) async fn at_end(
    archive: &Archive,
    chains: &Chains,
) -> Result<BTreeMap<Text, u64>, ArchiveError> {
    let since = chains.whole_bases().pop().map_or(0, |base| base.revision());
    let mut holds = BTreeMap::new();
    let Some(chain) = chains.newest() else {
        return Ok(holds);
    };
    for (file, head) in &chain.segments {
        if head.last < since {
            continue;
        }
        for (event, _) in envelopes(archive, file).await? {
            if let EventKind::Held { name, revision } = &event.happened {
                holds.insert(name.clone(), *revision);
            } else if let EventKind::Released { name, .. } = &event.happened {
                holds.remove(name);
            }
        }
    }
    Ok(holds)
}
