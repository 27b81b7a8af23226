//! This server's identity, stored in the file `node` and sent with every RPC: cluster id, node id, and a random disk id.

use std::io;

use seams::{Directory, DiskError, Entropy};
use serde::{Deserialize, Serialize};

use crate::codec;
use crate::types::NodeId;

/// The file that stores the [`Identity`].
pub(crate) const NODE_FILE: &str = "node";

/// Identifies a server in every message to its peers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// The cluster's id.
    pub(crate) cluster: String,
    pub(crate) id: NodeId,
    /// A random id, chosen when the data directory is first used.
    pub(crate) disk: u64,
}

impl Identity {
    /// Reads the directory's identity. `None` if no server has used it.
    pub(crate) fn read(directory: &dyn Directory) -> io::Result<Option<Self>> {
        let bytes = directory.read_file(NODE_FILE).map_err(io::Error::other)?;
        let read = |bytes: Vec<u8>| {
            codec::decode(&bytes).map_err(|error| {
                let what = format!("the file '{NODE_FILE}'");
                io::Error::other(DiskError::corrupt(what, error.to_string()))
            })
        };
        bytes.map(read).transpose()
    }

    /// Creates and stores the identity of an unused directory.
    pub(crate) fn create(
        directory: &dyn Directory,
        entropy: &dyn Entropy,
        cluster: &str,
        id: NodeId,
    ) -> io::Result<Self> {
        let identity = Self {
            cluster: cluster.to_owned(),
            id,
            disk: entropy.next_u64(),
        };
        identity.write(directory)?;
        Ok(identity)
    }

    pub(crate) fn write(&self, directory: &dyn Directory) -> io::Result<()> {
        directory
            .write_file(NODE_FILE, &codec::encode(self))
            .map_err(io::Error::other)
    }

    /// Checks that the directory belongs to this cluster and server. A recovery suffix on the stored cluster id is accepted.
    pub(crate) fn check_matches(&self, cluster: &str, id: NodeId) -> io::Result<()> {
        if !has_base_id(&self.cluster, cluster) {
            return Err(invalid_data(&format!(
                "this directory belongs to cluster {}, not {cluster}",
                self.cluster
            )));
        }
        if self.id != id {
            return Err(invalid_data(&format!(
                "this directory belongs to server {}, not {id}",
                self.id
            )));
        }
        Ok(())
    }
}

pub(crate) fn invalid_data(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_owned())
}

/// A cluster that was recovered from one disk gets a new id: the original id, this separator, and a random suffix.
pub(crate) const RECOVERED_SEPARATOR: &str = "/recovered-";

/// Whether `name` is `cluster`, with or without a recovery suffix.
pub(super) fn has_base_id(name: &str, cluster: &str) -> bool {
    name.strip_prefix(cluster)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The cluster id without any recovery suffix.
pub(crate) fn base_id(cluster: &str) -> &str {
    cluster.split_once('/').map_or(cluster, |(base, _)| base)
}
