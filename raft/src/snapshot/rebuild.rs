//! The two temporary databases of a rebuild: the donor's checkpoint and the receiver's copy. Each is removed with its last handle, or at
//! the next start.

use seams::DiskError;

use super::handle::Snapshot;
use super::{LOCAL_PREFIX, RECEIVED_PREFIX, Snapshots};

impl Snapshots {
    /// The handle for a donor's checkpoint, which the caller creates.
    pub(crate) fn send_copy(&self, transfer: u64) -> Snapshot {
        let name = format!("{LOCAL_PREFIX}copy-{transfer:016x}");
        Snapshot::new(&self.directory, &self.remover, name, true)
    }

    /// The handle for a receiver's copy, which [`Self::append`] creates.
    pub(crate) fn receive_copy(&self, transfer: u64) -> Snapshot {
        let name = format!("{RECEIVED_PREFIX}{transfer:016x}");
        Snapshot::new(&self.directory, &self.remover, name, true)
    }

    pub(crate) fn append(
        &self,
        copy: &Snapshot,
        file: &str,
        offset: u64,
        content: &[u8],
    ) -> Result<(), DiskError> {
        self.directory.append_at(copy.name(), file, offset, content)
    }

    pub(crate) fn sync(&self, copy: &Snapshot) -> Result<(), DiskError> {
        self.directory.sync(copy.name())
    }
}
