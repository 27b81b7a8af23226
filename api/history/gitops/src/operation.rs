//! Tells `past::operation` which writes belong to a sync.

use past::operation::{ManagerSync, Syncs};
use past::{Read, Version};

use crate::link::{Links, Work};

impl Syncs for Links {
    fn sync_of(&self, write: &Version) -> Read<Option<ManagerSync>> {
        Ok(self.of(write)?.map(|link| ManagerSync {
            manager: link.key,
            start: match link.work {
                Work::Sync { start } => Some(start),
                Work::Deletion | Work::Unknown(_) => None,
            },
        }))
    }
}
