//! The parts of a server that the routes for members, joins and certificates need.

use crate::authority::CurrentTrust;
use crate::revocation::Connections;

pub(crate) struct Settings {
    pub trust: CurrentTrust,
    pub connections: Connections,
    /// The flags with which a joining server behaves like this one.
    pub flags: Vec<String>,
}

impl Settings {
    /// The cluster's CA bundle.
    pub fn ca_pem(&self) -> String {
        self.trust.borrow().ca_pem.clone()
    }
}
