//! The first start of a server on a restored data directory, and the marker file that tells a finished restore from an interrupted one.

use apiserver::secrets::Keyring;
use eventstore_disk::{Store, StoreConfig};
use raft::DiskIdentity;
use raft_storage::FileDirectory;
use seams::{Directory, Entropy, Peer};
use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;

/// Says that the directory holds a restored state, and that no server has begun on it yet.
pub(super) const MARKER: &str = "restored";
/// What it says until that state is whole.
pub(super) const UNFINISHED: &[u8] = b"unfinished";
/// Raft writes this file at a server's first start.
pub(super) const IDENTITY: &str = "node";

/// What a directory has to do with a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    NotRestored,
    /// A restore wrote it, perhaps not to the end, and no server has started on it.
    AwaitsFirstStart,
    Started,
}

/// Creates and locks nothing.
pub fn stage(path: &Path) -> Stage {
    match (path.join(MARKER).is_file(), path.join(IDENTITY).exists()) {
        (false, _) => Stage::NotRestored,
        (true, false) => Stage::AwaitsFirstStart,
        (true, true) => Stage::Started,
    }
}

/// Moves a finished restore to an unused directory on the same file system. The marker goes last, so a move that was interrupted can be
/// repeated.
pub fn relocate(from: &Path, to: &Path) -> Result<(), FirstStartError> {
    let source = FileDirectory::open(from)?;
    if source.read_file(MARKER)?.as_deref() == Some(UNFINISHED) {
        return Err(FirstStartError::BrokeOff);
    }
    let _locked = FileDirectory::open(to)?;
    let database = replica::current_database(&source)?;
    for name in [
        database.as_str(),
        Keyring::FILE,
        settings::Stored::FILE,
        MARKER,
    ] {
        if from.join(name).exists() {
            fs::rename(from.join(name), to.join(name))?;
        }
        File::open(to)?.sync_all()?;
        File::open(from)?.sync_all()?;
    }
    Ok(())
}

/// Why a server can't begin on what is there.
#[derive(Debug, thiserror::Error)]
pub enum FirstStartError {
    #[error(
        "a restored cluster must start with a single server; list only this server in --initial-cluster, then join the others"
    )]
    NotAlone,
    #[error(
        "the data directory holds an unfinished restore; remove its contents and run the restore again"
    )]
    BrokeOff,
    #[error("failed to use the data directory: {0}")]
    Disk(#[from] seams::DiskError),
    #[error("failed to use the data directory: {0}")]
    Log(#[from] std::io::Error),
    #[error("failed to read the state database: {0}")]
    Store(#[from] eventstore_disk::StoreError),
}

impl FirstStartError {
    /// What is on the disk is not what was written there.
    pub fn is_corrupt(&self) -> bool {
        match self {
            Self::Disk(error) => error.is_corrupt(),
            Self::Log(error) => seams::DiskError::wraps_corruption(error),
            Self::Store(error) => error.is_corrupt(),
            Self::NotAlone | Self::BrokeOff => false,
        }
    }
}

/// Makes a server of a restored directory when it is started for the first time: the only member, under the name and address that it is
/// started with. Does nothing on any other directory.
pub fn begin(
    directory: &Arc<dyn Directory>,
    cluster: &str,
    members: &[Peer],
    entropy: &dyn Entropy,
) -> Result<(), FirstStartError> {
    let marker = directory.read_file(MARKER)?.unwrap_or_default();
    if marker == UNFINISHED {
        return Err(FirstStartError::BrokeOff);
    }
    let database = replica::current_database(&**directory)?;
    if marker.is_empty() {
        let used = DiskIdentity::read(&**directory)?.is_some();
        // A server that ended in its very first start has left an empty one.
        if !used && directory.exists(&database)? {
            let store = Store::open(directory.clone(), &database, StoreConfig::default())?;
            if store.view().revision > 0 {
                return Err(FirstStartError::BrokeOff);
            }
        }
        return Ok(());
    }
    let [me] = members else {
        return Err(FirstStartError::NotAlone);
    };
    let position = {
        let store = Store::open(directory.clone(), &database, StoreConfig::default())?;
        store.view().position
    };
    let position = raft::Position {
        term: position.term,
        index: position.index,
    };
    raft::bootstrap_from_state(&**directory, cluster, me, position, entropy)?;
    // From here on it is a server's directory like any other.
    directory.write_file(MARKER, b"")?;
    Ok(())
}
