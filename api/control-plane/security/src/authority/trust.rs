//! The certificates that a server works with at one moment. They are replaced together when their files change.

use super::{Authority, Issued};
use std::sync::Arc;
use tokio::sync::watch;

pub struct Trust {
    /// The CA bundle. Its first certificate is the one that signs.
    pub ca_pem: String,
    /// That CA with its key, if this server has the key.
    pub authority: Option<Arc<Authority>>,
    /// This server's certificate. None without a listener, as in the simulation.
    pub own: Option<Issued>,
    /// That certificate and its intermediates.
    pub chain_pem: Vec<u8>,
}

pub type CurrentTrust = watch::Sender<Arc<Trust>>;
