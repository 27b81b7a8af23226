//! The parts of a server's configuration that joining servers and nodes receive.

use crate::authority::Authority;

pub(crate) struct Settings {
    /// The cluster's CA certificate (PEM).
    pub ca_pem: String,
    /// The CA with its key, if this server has the key.
    pub authority: Option<Authority>,
    /// The flags with which a joining server behaves like this one.
    pub flags: Vec<String>,
}
