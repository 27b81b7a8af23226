//! The client end of a connection, as the listener has verified it.

use eventstore::Actor;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

/// The other end of a connection.
#[derive(Clone, Debug)]
pub struct Caller {
    pub address: SocketAddr,
    /// A certificate of the cluster's CA, as TLS has verified it.
    pub certificate: Option<Arc<ClientCertificate>>,
    pub credential: Option<Arc<Credential>>,
    /// The common name of a certificate of the front proxy's CA. There is no `certificate` then.
    pub front_proxy: Option<Arc<str>>,
    /// Who `master` found it to be: all of a connection's calls come from the same, as a rule with the same program.
    pub(crate) master: Arc<OnceLock<Actor>>,
}

impl Caller {
    pub fn new(address: SocketAddr, certificate: Option<Arc<ClientCertificate>>) -> Self {
        Self {
            address,
            certificate,
            credential: None,
            front_proxy: None,
            master: Arc::default(),
        }
    }
}

/// What a user gets from a client certificate besides a name and groups.
#[derive(Debug)]
pub struct Credential {
    pub id: String,
    /// When the certificate expires, in Unix seconds.
    pub ends_s: Option<i64>,
    /// Empty if the subject has none. An error if it is ambiguous.
    pub uid: Result<String, String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    pub common_name: String,
    pub organizations: Vec<String>,
}
