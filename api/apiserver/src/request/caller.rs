//! The client end of a connection, as the listener has verified it.

use eventstore::Actor;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

/// The other end of a connection.
#[derive(Clone, Debug)]
pub struct Caller {
    pub address: SocketAddr,
    /// As TLS has verified it.
    pub certificate: Option<Arc<ClientCertificate>>,
    /// Who `master` found it to be: all of a connection's calls come from the same, as a rule with the same program.
    pub(crate) master: Arc<OnceLock<Actor>>,
}

impl Caller {
    pub fn new(address: SocketAddr, certificate: Option<Arc<ClientCertificate>>) -> Self {
        Self {
            address,
            certificate,
            master: Arc::default(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    pub common_name: String,
    pub organizations: Vec<String>,
}
